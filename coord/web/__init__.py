"""`coord web`: a stateless process that serves the HTTP API and the dashboard.

It reaches the cluster through the client, with the credentials of each request."""
