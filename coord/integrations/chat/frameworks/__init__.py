"""`Turn.run` for each agent framework. A module is imported when its framework is first used."""
