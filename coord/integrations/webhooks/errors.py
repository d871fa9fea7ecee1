"""The rejection of a request."""


class RejectedError(Exception):
    """Its status and message become the response."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status
