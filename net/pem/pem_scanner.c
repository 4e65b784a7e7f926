/* Splits a PEM file into blocks (RFC 7468). Each block is decoded by the rules of Go's encoding/pem, and if that fails,
 * by OpenSSL. Neither accepts all that the other does: Go allows blank lines and arbitrary headers, and OpenSSL allows
 * a byte order mark and control characters at the end of a line. */
#include <openssl/asn1.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <stdlib.h>

#include "base/encoding/base64.h"
#include "net/pem/pem_private.h"

#define DASHES          "-----"
#define BYTE_ORDER_MARK "\xef\xbb\xbf"

bool pem_contains(slice_t bytes, const char *text)
{
    return bytes.len > 0 && memmem(bytes.data, bytes.len, text, strlen(text)) != NULL;
}

BIO *pem_bio(slice_t bytes)
{
    BIO *bio = BIO_new_mem_buf(bytes.len ? (const void *)bytes.data : "", (int)bytes.len);
    if (!bio) {
        abort(); /* out of memory, as in xmalloc */
    }
    return bio;
}

static bool cut_prefix(slice_t *text, slice_t prefix)
{
    bool is_there = slice_starts_with(*text, prefix);
    *text = slice_skip(*text, is_there ? prefix.len : 0);
    return is_there;
}

static bool ends_with(slice_t text, const char *suffix)
{
    size_t len = strlen(suffix);
    return text.len >= len && memcmp(text.data + text.len - len, suffix, len) == 0;
}

/* Returns the next line without its line break and trailing blanks. *rest must not be empty. */
static slice_t take_line(slice_t *rest)
{
    const uint8_t *end = memchr(rest->data, '\n', rest->len);
    slice_t line = slice(rest->data, end ? (size_t)(end - rest->data) : rest->len);
    *rest = slice_skip(*rest, line.len + (end != NULL));
    line.len -= end && ends_with(line, "\r");
    while (ends_with(line, " ") || ends_with(line, "\t")) {
        line.len--;
    }
    return line;
}

static bool starts_block(slice_t text)
{
    (void)cut_prefix(&text, slice_str(BYTE_ORDER_MARK));
    return slice_starts_with(text, slice_str(PEM_BEGIN));
}

static void erase(buf_t *bytes)
{
    if (bytes->data) {
        explicit_bzero(bytes->data, bytes->capacity);
    }
    buf_deinit(bytes);
}

static bool decode_base64(slice_t body, buf_t *out)
{
    buf_t digits = {0};
    buf_reserve(&digits, body.len + 1); /* growing would leave copies of a key behind */
    for (size_t i = 0; i < body.len; i++) {
        uint8_t c = body.data[i];
        if (c != ' ' && c != '\t' && c != '\r' && c != '\n') {
            buf_byte(&digits, c);
        }
    }
    bool is_valid = base64_decode(buf_slice(&digits), out) == 0;
    erase(&digits);
    return is_valid;
}

static const char *explain_begin_line(slice_t line)
{
    if (pem_contains(line, "\\n")) {
        return "has the characters \\n in place of line breaks";
    }
    if (pem_contains(line, DASHES "\r") && pem_contains(line, PEM_END)) {
        return "has carriage returns without line feeds as its line breaks";
    }
    return pem_contains(line, PEM_END) ? "is on a single line: its line breaks were lost"
                                       : "has a malformed BEGIN line";
}

/* Returns the damage, or NULL. `end` is the END line; it has no data if there is none. */
static const char *decode_like_go(pem_scanner_t *self, slice_t end)
{
    slice_t body =
        slice(self->text.data, end.data ? (size_t)(end.data - self->text.data) : self->text.len);
    slice_t begin = take_line(&body);
    bool has_mark = cut_prefix(&begin, slice_str(BYTE_ORDER_MARK));
    if (!cut_prefix(&begin, slice_str(PEM_BEGIN)) || !ends_with(begin, DASHES) ||
        pem_contains(begin, PEM_END)) {
        return explain_begin_line(begin);
    }
    self->label = slice(begin.data, begin.len - strlen(DASHES));
    if (!end.data) {
        return "has no END line: it is truncated";
    }
    if (!slice_equal(slice_skip(end, strlen(PEM_END)), begin)) {
        return pem_contains(end, PEM_BEGIN) ? "has no line break between its END line and the next "
                                              "BEGIN line"
                                            : "has an END line that does not match its BEGIN line";
    }
    if (pem_contains(body, PEM_BEGIN)) {
        return "has another BEGIN line inside it";
    }
    for (slice_t next = body; next.len > 0 && pem_contains(take_line(&next), ":");) {
        body = next; /* a header */
    }
    if (!decode_base64(body, &self->der)) {
        return "is not valid base64";
    }
    return has_mark ? "has a byte order mark before its BEGIN line" : NULL;
}

static bool decode_like_openssl(pem_scanner_t *self, slice_t text)
{
    char *label = NULL;
    char *headers = NULL;
    unsigned char *der = NULL;
    long len = 0;
    BIO *bio = pem_bio(text);
    bool is_decoded = PEM_read_bio(bio, &label, &headers, &der, &len) == 1;
    const void *found = is_decoded ? memmem(text.data, text.len, label, strlen(label)) : NULL;
    if (found) {
        self->label = slice(found, strlen(label));
        erase(&self->der);
        buf_append(&self->der, der, (size_t)len);
    }
    OPENSSL_clear_free(der, (size_t)len);
    OPENSSL_free(headers);
    OPENSSL_free(label);
    BIO_free(bio);
    ERR_clear_error();
    return found != NULL;
}

/* OpenSSL accepts a block whose END line is missing if a later END line has the same label. It then also accepts
 * content that is truncated, which must remain damage. `text` runs to the end of the file. */
static bool decode_without_end_line(pem_scanner_t *self, slice_t text)
{
    enum { SEARCH_BYTES = 16384, ASN1_ERROR = 0x80 }; /* the bound keeps the scan linear */
    text.len = text.len < SEARCH_BYTES ? text.len : SEARCH_BYTES;
    if (!pem_contains(text, PEM_END) || !decode_like_openssl(self, text) || self->der.len == 0) {
        return false;
    }
    const unsigned char *at = self->der.data;
    long len = 0;
    int tag = 0;
    int tag_class = 0;
    int flags = ASN1_get_object(&at, &len, &tag, &tag_class, (long)self->der.len);
    ERR_clear_error();
    return !(flags & ASN1_ERROR) && tag == V_ASN1_SEQUENCE;
}

static slice_t read_line(pem_scanner_t *self)
{
    self->lines_read++;
    return take_line(&self->rest);
}

/* Skips the text before the next block. Returns true if it stopped after an END line instead: the BEGIN line of that
 * block is damaged or indented, and ignoring the block like other text would hide the damage. */
static bool skip_text(pem_scanner_t *self)
{
    const uint8_t *start = NULL;
    while (self->rest.len > 0 && !starts_block(self->rest)) {
        slice_t line = read_line(self);
        bool is_end = slice_starts_with(slice_trim(line, " \t"), slice_str(PEM_END));
        if (pem_contains(line, "BEGIN ") || (is_end && !start)) {
            start = line.data;
            self->line = self->lines_read;
        }
        if (is_end) {
            self->text = slice(start, (size_t)(self->rest.data - start));
            return true;
        }
    }
    return false;
}

bool pem_scanner_next(pem_scanner_t *self)
{
    const uint8_t *previous_end = self->rest.data;
    erase(&self->der);
    self->label = (slice_t){0};
    self->lacks_begin = skip_text(self);
    if (self->lacks_begin) {
        self->damage = self->go_damage = "has no valid BEGIN line";
        return true;
    }
    if (self->rest.len == 0) {
        return false;
    }
    const uint8_t *start = self->rest.data;
    slice_t end = {0};
    (void)read_line(self);
    self->line = self->lines_read;
    while (!end.data && self->rest.len > 0 && !starts_block(self->rest)) {
        bool is_end = slice_starts_with(self->rest, slice_str(PEM_END));
        slice_t line = read_line(self);
        end = is_end ? line : end;
    }
    self->text = slice(start, (size_t)(self->rest.data - start));
    bool has_end_label = end.len >= strlen(PEM_END);
    self->damage = self->go_damage = decode_like_go(self, has_end_label ? end : (slice_t){0});
    /* OpenSSL gets the preceding text too: it allows a byte order mark only where a concatenated file would start. */
    slice_t with_preamble = slice(previous_end, (size_t)(self->rest.data - previous_end));
    slice_t to_end_of_file = slice(start, self->text.len + self->rest.len);
    if (self->damage &&
        (end.data ? decode_like_openssl(self, with_preamble)
                  : self->label.len > 0 && decode_without_end_line(self, to_end_of_file))) {
        self->damage = NULL;
    }
    return true;
}

bool pem_scanner_has_label(const pem_scanner_t *self, const char *label)
{
    return slice_equal(self->label, slice_str(label));
}

bool pem_scanner_has_key_label(const pem_scanner_t *self)
{
    return pem_scanner_has_label(self, "PRIVATE KEY") || ends_with(self->label, " PRIVATE KEY");
}

void pem_scanner_deinit(pem_scanner_t *self)
{
    erase(&self->der);
}
