/* Splits a PEM file into blocks (RFC 7468), and tolerates what either Go's encoding/pem or OpenSSL's reader does: blank
 * lines, headers, a byte order mark, invisible characters at the end of a line, and a lost END line between blocks. */
#include <openssl/asn1.h>
#include <openssl/err.h>

#include "base/encoding/base64.h"
#include "net/pem/pem_private.h"

#define DASHES          "-----"
#define BYTE_ORDER_MARK "\xef\xbb\xbf"

bool pem_contains(slice_t bytes, const char *text)
{
    return bytes.len > 0 && memmem(bytes.data, bytes.len, text, strlen(text)) != NULL;
}

static bool cut_prefix(slice_t *text, slice_t prefix)
{
    bool is_there = slice_starts_with(*text, prefix);
    *text = slice_skip(*text, is_there ? prefix.len : 0);
    return is_there;
}

/* Returns the next line, up to its last visible ASCII character. */
static slice_t take_line(slice_t *rest)
{
    slice_t line = slice_take_until(rest, '\n');
    while (line.len > 0 && (line.data[line.len - 1] <= ' ' || line.data[line.len - 1] >= 0x80)) {
        line.len--;
    }
    return line;
}

static bool starts_block(slice_t text)
{
    (void)cut_prefix(&text, slice_str(BYTE_ORDER_MARK));
    return slice_starts_with(text, slice_str(PEM_BEGIN));
}

static bool decode_base64(slice_t body, buf_t *out)
{
    buf_t digits = {0};
    buf_reserve(&digits, body.len + 1); /* growing would leave copies of a key behind */
    while (body.len > 0) {
        slice_t line = take_line(&body);
        for (size_t i = 0; i < line.len; i++) {
            if (line.data[i] != ' ' && line.data[i] != '\t' && line.data[i] != '\r') {
                buf_byte(&digits, line.data[i]);
            }
        }
    }
    buf_wipe(out);
    bool is_valid = base64_decode(buf_slice(&digits), out) == 0;
    buf_wipe(&digits);
    return is_valid;
}

/* Decodes a body with other text in it: any header before an empty line, or anything after a hyphen. The result counts
 * only if it is a whole ASN.1 sequence, so that a truncated block remains damage. */
static bool salvage(pem_scanner_t *self, slice_t body)
{
    enum { ASN1_ERROR = 0x80 };
    buf_t *out = &self->der;
    bool is_whole = false;
    for (int attempt = 0; attempt < 2 && !is_whole; attempt++) {
        slice_t rest = body;
        if (decode_base64(slice_take_until(&rest, '-'), out) && out->len > 0) {
            const unsigned char *at = out->data;
            long len = 0;
            int tag = 0;
            int tag_class = 0;
            int flags = ASN1_get_object(&at, &len, &tag, &tag_class, (long)out->len);
            is_whole = !(flags & ASN1_ERROR) && tag == V_ASN1_SEQUENCE;
        }
        self->has_unread_text = attempt > 0 || rest.len > 0;
        while (take_line(&body).len > 0) {
        }
    }
    ERR_clear_error();
    return is_whole;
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
static const char *decode(pem_scanner_t *self, slice_t end)
{
    slice_t body =
        slice(self->text.data, end.data ? (size_t)(end.data - self->text.data) : self->text.len);
    slice_t begin = take_line(&body);
    (void)cut_prefix(&begin, slice_str(BYTE_ORDER_MARK));
    if (!cut_prefix(&begin, slice_str(PEM_BEGIN)) || !slice_ends_with(begin, slice_str(DASHES)) ||
        pem_contains(begin, PEM_END)) {
        return explain_begin_line(begin);
    }
    self->label = slice(begin.data, begin.len - strlen(DASHES));
    if (!end.data) { /* at the end of the file, more blocks may be missing too */
        return self->rest.len > 0 && salvage(self, body) ? NULL
                                                         : "has no END line: it is truncated";
    }
    if (!slice_equal(slice_skip(end, strlen(PEM_END)), begin)) {
        return pem_contains(end, PEM_BEGIN) ? "has no line break between its END line and the next "
                                              "BEGIN line"
                                            : "has an END line that does not match its BEGIN line";
    }
    slice_t digits = body;
    for (slice_t next = body; pem_contains(take_line(&next), ":");) {
        digits = next; /* a header */
    }
    if (decode_base64(digits, &self->der) || salvage(self, body)) {
        return NULL;
    }
    return pem_contains(body, PEM_BEGIN) ? "has another BEGIN line inside it"
                                         : "is not valid base64";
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
    buf_wipe(&self->der);
    self->label = (slice_t){0};
    self->has_unread_text = false;
    self->lacks_begin = skip_text(self);
    if (self->lacks_begin) {
        self->damage = "has no valid BEGIN line";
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
    self->damage = decode(self, has_end_label ? end : (slice_t){0});
    return true;
}

bool pem_scanner_has_label(const pem_scanner_t *self, const char *label)
{
    return slice_equal(self->label, slice_str(label));
}

bool pem_scanner_label_ends_in(const pem_scanner_t *self, const char *words)
{
    size_t len = strlen(words);
    return slice_ends_with(self->label, slice_str(words)) &&
           (self->label.len == len || self->label.data[self->label.len - len - 1] == ' ');
}

void pem_scanner_deinit(pem_scanner_t *self)
{
    buf_wipe(&self->der);
}
