/* pem_private: the block scanner and the diagnosis that pem.c uses. Pure. */
#pragma once

#include "base/buf.h"
#include "net/pem/pem.h"

#define PEM_BEGIN     "-----BEGIN "
#define PEM_END       "-----END "
#define PEM_KEY_LABEL "PRIVATE KEY"

/* Walks over the blocks of a file, including the damaged ones. Start with {.rest = file}. */
typedef struct {
    slice_t rest;
    size_t lines_read;
    /* The current block: */
    slice_t text;       /* from its BEGIN line through its END line */
    size_t line;        /* the number of its BEGIN line */
    slice_t label;      /* such as CERTIFICATE */
    buf_t der;          /* its decoded content */
    const char *damage; /* NULL, or why it cannot be decoded: "has no END line" */
    bool lacks_begin;   /* the block is an END line without a valid BEGIN line */
    /* `der` was decoded from a part of the block. The rest may be a second block that has lost its BEGIN line. */
    bool has_unread_text;
} pem_scanner_t;

/* Moves to the next block. Returns false at the end of the file. */
bool pem_scanner_next(pem_scanner_t *self);
bool pem_scanner_has_label(const pem_scanner_t *self, const char *label);
/* "EC PRIVATE KEY" ends in the words "PRIVATE KEY", and "MYPRIVATE KEY" does not. */
bool pem_scanner_label_ends_in(const pem_scanner_t *self, const char *words);
void pem_scanner_deinit(pem_scanner_t *self); /* erases the decoded content */

bool pem_contains(slice_t bytes, const char *text);

/* Explains what a file contains instead of what was expected. Never quotes key material. The caller frees it. */
char *pem_diagnose(slice_t file);
