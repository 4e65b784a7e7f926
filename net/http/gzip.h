/* gzip: a whole text compressed (RFC 1952). Pure; holds no memory between calls. */
#pragma once

#include "base/buf.h"

/* Appends. False = not done, and `out` is as it was: send it uncompressed. */
bool gzip_text(buf_t *out, slice_t text);

typedef enum {
    GUNZIP_OK,
    GUNZIP_EMPTY,
    GUNZIP_TRUNCATED,
    GUNZIP_BAD_HEADER,
    GUNZIP_BAD_CHECKSUM,
    GUNZIP_BAD_DATA,
    GUNZIP_TOO_LARGE
} gunzip_error_t;

typedef struct {
    gunzip_error_t error;
    bool has_header; /* the header of the first member is valid */
    size_t offset;   /* GUNZIP_BAD_DATA: bytes of the member's deflate stream that were read */
} gunzip_result_t;

/* Returns the size that the last member declares (ISIZE), or 0. It is only a hint until gunzip() has checked it. */
size_t gunzip_declared_bytes(slice_t packed);
/* Decompresses untrusted input of one or more gzip members. Appends at most bytes_max + 1 bytes, also on an error. */
gunzip_result_t gunzip(buf_t *out, slice_t packed, size_t bytes_max);
/* Appends what was compressed. For files of this program, which are small. False = it is no gzip, or not whole. */
bool gunzip_text(buf_t *out, slice_t packed);
