"""Middleware that records how operations end, and their new errors."""


class Recorder:
    def __init__(self):
        self.ended, self.errors = [], []

    def __call__(self, op):
        end = "interrupted"
        try:
            yield
            end = "ok"
        except Exception as error:
            end = "failed"
            if op.new_error:
                self.errors.append((op.kind, repr(error)))
            raise
        finally:
            self.ended.append(f"{op.kind} {op.name} {'replay ' * op.replay}{end}")
