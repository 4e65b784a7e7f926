#include "base/encoding/file_kind.h"

#define SIGNATURE(offset, bytes, text)                                                             \
    {                                                                                              \
        offset, sizeof(bytes) - 1, bytes, text                                                     \
    }
#define COMPRESSED(bytes, format, command)                                                         \
    SIGNATURE(0, bytes, "compressed with " format "; decompress it first (" command ")")
#define ARCHIVE(offset, bytes, format, command)                                                    \
    SIGNATURE(offset, bytes, "a " format " archive; extract it first (" command ")")

static const struct {
    size_t offset, len;
    const char *bytes, *text;
} signatures[] = {
    COMPRESSED("\x1f\x8b\x08", "gzip", "gunzip"),
    COMPRESSED("\x28\xb5\x2f\xfd", "zstd", "unzstd"),
    COMPRESSED("\x50\x2a\x4d\x18", "zstd", "unzstd"), /* pzstd starts with a skippable frame */
    COMPRESSED("\xfd\x37\x7a\x58\x5a\x00", "xz", "unxz"),
    COMPRESSED("\x5d\x00\x00", "lzma", "unlzma"),
    COMPRESSED("BZh", "bzip2", "bunzip2"),
    COMPRESSED("\x04\x22\x4d\x18", "lz4", "unlz4"),
    COMPRESSED("\x02\x21\x4c\x18", "lz4", "unlz4"), /* the legacy format */
    COMPRESSED("\x89LZO\x00", "lzop", "lzop -d"),
    COMPRESSED("LZIP", "lzip", "lzip -d"),
    COMPRESSED("\x1f\x9d\x90", "compress", "uncompress"),
    COMPRESSED("\xff\x06\x00\x00sNaPpY", "Snappy", "snzip -d"),
    ARCHIVE(0, "PK\x03\x04", "zip", "unzip"),
    ARCHIVE(0, "7z\xbc\xaf\x27\x1c", "7z", "7z x"),
    SIGNATURE(0, "age-encryption.org/", "encrypted with age; decrypt it first"),
    SIGNATURE(0, "Salted__", "encrypted with `openssl enc`; decrypt it first"),
    SIGNATURE(0, "-----BEGIN PGP MESSAGE", "encrypted with PGP; decrypt it first"),
    ARCHIVE(257, "ustar", "tar", "tar -xf"),
};

const char *file_kind_packed(slice_t head)
{
    for (size_t i = 0; i < sizeof signatures / sizeof *signatures; i++) {
        if (head.len > signatures[i].offset &&
            slice_starts_with(slice_skip(head, signatures[i].offset),
                              slice(signatures[i].bytes, signatures[i].len))) {
            return signatures[i].text;
        }
    }
    return NULL;
}
