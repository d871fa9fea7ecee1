"""CRC-32 for bulk data, with the same results as `zlib.crc32`.

Each node checksums a value about five times on its way to the disk. zlib-ng uses the processor's
instructions for that, which most builds of zlib do not. It is only installed on common platforms.
"""

try:
    from zlib_ng.zlib_ng import crc32
except ImportError:
    from zlib import crc32

__all__ = ["crc32"]
