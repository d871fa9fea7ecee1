import pytest

from tests.edit_search.oracle.library import remove_files


@pytest.fixture(autouse=True, scope="module")
def _files():
    yield
    remove_files()
