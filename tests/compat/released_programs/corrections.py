"""The programs that the replay rules deliberately treat differently from a release.

Each was right there only because its author was lucky: it cannot be told from a program that would
pay twice, lose a call or act on another outcome. CHANGELOG.md lists these rules."""

_STOPPED = {
    "a resume takes another path around a recorded effect or decision": (
        "effect_unless_done_before_new_effect",
        "effect_unless_done_before_signal",
        "signal_unless_approved",
        "effect_after_error_outside_steps",
        "order_of_actions_varies",
    ),
    "a commitment would lose its basis": (
        "time_in_step_with_unused_outcome",
        "cache_selects_other_step",
        "loop_over_remaining_files",
    ),
    "a paid step before a commitment has other arguments": (
        "attempt_raises_temperature",
        "retried_step_takes_other_path",
        "step_with_token_reads_idempotency_key",
        "loop_over_remaining_rows_with_sleeps",
    ),
    "a child has other arguments on a resume": (
        "attempt_in_child",
        "children_for_missing_targets",
        "token_in_background_child",
        "token_in_last_child",
    ),
    "one key names different effects": (
        "effect_alerts_about_first_failure_only",
        "same_effect_twice_with_new_token",
    ),
}

# These finish, but with another ledger than their authors expect.
_DIFFERENT = {
    "one key names different steps, so both run": (
        "memo_captures_list_that_grows",
        "memo_with_new_token_each_time",
    ),
    "a closure runs again after an earlier step has got another outcome": (
        "closure_captures_time_after_step_with_new_outcome",
    ),
    "a resume does not repeat a message": ("attempt_in_publish_before_effect", "attempt_in_send"),
}

CORRECTED = {
    name: verdict
    for verdict, rules in (("stopped", _STOPPED), ("wrong", _DIFFERENT))
    for names in rules.values()
    for name in names
}
"""The verdict that each of them may have instead of "right"."""
