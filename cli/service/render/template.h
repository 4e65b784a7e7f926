/* template: parses and fills the templates of `service render` (docs/guides/discovery.md). Pure; one owner.
 *
 *     {{#service resize}}                                     repeated for each instance that accepts work
 *     server {{name}} {{ip}}:{{port}} weight {{weight 256}}{{#state suspect}} backup{{/state}}
 *     {{/service}}
 *     {{^service resize}}                                     written if there is no such instance
 *     {{/service}}
 *
 * A value is written literally only if it is one plain word. {{metadata.title json}} writes any value as a JSON string.
 * An instance that has no usable value for some placeholder is omitted from the whole output. */
#pragma once

#include "base/buf.h"
#include "client/quoral.h"

typedef struct template template_t;

/* The instances of one service, borrowed. */
typedef struct {
    const quoral_instance_t *items;
    size_t n;
} template_instances_t;

/* Returns NULL on a syntax error, and sets *error_p to a message with the line number. The caller frees it. */
template_t *template_parse(slice_t content, char **error_p);
void template_destroy(template_t **self_p);

/* Returns the name of the template's distinct service `i`, or NULL if `i` is out of range. */
const char *template_service(const template_t *self, size_t i);
/* Appends the filled template to `out`. `services` is in the order of template_service. `left_out` gets a line with the
 * reason for each omitted instance. Returns 0, or 1 if the output exceeds LIMIT_RENDERED_BYTES. */
int template_fill(const template_t *self, const template_instances_t *services, buf_t *out,
                  buf_t *left_out) __attribute__((warn_unused_result));
/* Appends a line for each probable typo: a tag with an operator or an unknown state, a service that has no instances,
 * and a metadata filter that no instance matches. */
void template_warn(const template_t *self, const template_instances_t *services, buf_t *out);
