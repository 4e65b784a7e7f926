#include <assert.h>
#include <stdlib.h>

#include "base/text/go_quote.h"
#include "base/text/json_writer.h"
#include "base/xalloc.h"
#include "cli/service/render/template.h"
#include "cli/service/render/template_private.h"
#include "messages/limits.h"
#include "messages/services/instance_set.h"

typedef struct {
    const template_t *template;
    const template_instances_t *services;
    bool **left_out; /* indexed by service and instance */
} filler_t;

/* ---- selecting instances ---- */

static bool has_metadata(const quoral_instance_t *instance, slice_t filter)
{
    value_t value = {.kind = VALUE_METADATA};
    slice_t wanted;
    (void)template_split_filter(filter, &value.metadata, &wanted);
    char buffer[VALUE_BYTES];
    const char *text = value_read(&value, instance, buffer);
    return template_matches(wanted, text);
}

/* Returns whether a section selects the instance. It must match all metadata filters, and be in one of the listed
 * states, or ready or suspect if none is listed. */
static bool is_selected(const template_part_t *service, const quoral_instance_t *instance)
{
    int state = (int)instance->state;
    bool names_states = false;
    bool has_state = false;
    for (size_t i = 0; i < service->words_n; i++) {
        slice_t word = service->words[i];
        if (memchr(word.data, '=', word.len)) {
            if (!has_metadata(instance, word)) {
                return false;
            }
        } else {
            names_states = true;
            has_state =
                has_state ||
                slice_equal(word, slice_str(instance_set_state_name((instance_set_state_t)state)));
        }
    }
    bool is_offered = state == INSTANCE_SET_READY || state == INSTANCE_SET_SUSPECT;
    return instance->weight > 0 && (names_states ? has_state : is_offered);
}

/* Returns the index of the first selected instance at or after `i`, or the number of instances if there is none. */
static size_t next_instance(const filler_t *self, const template_part_t *service, size_t i)
{
    const template_instances_t *all = &self->services[service->service];
    while (i < all->n &&
           (self->left_out[service->service][i] || !is_selected(service, &all->items[i]))) {
        i++;
    }
    return i;
}

/* ---- one instance ---- */

typedef struct {
    const quoral_instance_t *instance;
    uint32_t weight_max; /* largest weight in this section */
    bool is_first;
} iteration_t;

static bool is_true(const template_part_t *part, const quoral_instance_t *instance)
{
    char buffer[VALUE_BYTES];
    const char *text = value_read(&part->value, instance, buffer);
    bool is_one = part->words_n == 0 && text[0];
    for (size_t i = 0; i < part->words_n; i++) {
        is_one = is_one || template_matches(part->words[i], text);
    }
    return is_one != part->is_inverted;
}

/* Scales the weight down so that the largest one fits the template's maximum. The result is at least 1. */
static uint32_t scaled(const template_part_t *part, const iteration_t *iteration)
{
    assert(iteration->instance); /* the parser refuses values outside of a service */
    uint64_t weight = iteration->instance->weight;
    if (part->weight_max > 0 && iteration->weight_max > part->weight_max) {
        weight = weight * part->weight_max / iteration->weight_max;
    }
    return weight > 0 ? (uint32_t)weight : 1;
}

/* Returns 0, or 1 if the instance has no usable value for this placeholder. */
static int write_value(const template_part_t *part, const iteration_t *iteration, buf_t *out)
{
    char buffer[VALUE_BYTES];
    const char *text = value_read(&part->value, iteration->instance, buffer);
    if (part->value.kind == VALUE_WEIGHT) {
        buf_printf(out, "%u", scaled(part, iteration));
    } else if (part->is_json && text[0]) {
        json_write_text(&(json_writer_t){.out = out}, NULL, text);
    } else if (!part->is_json && value_is_plain(&part->value, text)) {
        buf_text(out, text);
    } else {
        return 1;
    }
    return 0;
}

/* Writes a section's body for one instance. Returns NULL, or the first placeholder without a usable value. */
static const template_part_t *write_body(const filler_t *self, const template_part_t *service,
                                         const iteration_t *iteration, buf_t *out)
{
    const template_part_t *parts = self->template->parts;
    for (const template_part_t *part = service + 1; part < parts + service->end; part++) {
        if (part->kind == PART_TEXT || (part->kind == PART_BETWEEN && !iteration->is_first)) {
            buf_append(out, part->text.data, part->text.len);
        } else if (part->kind == PART_IF && !is_true(part, iteration->instance)) {
            part = parts + part->end;
        } else if (part->kind == PART_VALUE && write_value(part, iteration, out)) {
            return part;
        }
    }
    return NULL;
}

/* ---- all instances ---- */

static void report_left_out(const filler_t *self, const template_part_t *service,
                            const quoral_instance_t *instance, const template_part_t *placeholder,
                            buf_t *out)
{
    static const char *const names[] = {"name", "address", "host",  "IP address",
                                        "port", "weight",  "state", "metadata"};
    char buffer[VALUE_BYTES];
    const char *text = value_read(&placeholder->value, instance, buffer);
    bool is_address = placeholder->value.kind == VALUE_HOST ||
                      placeholder->value.kind == VALUE_IP || placeholder->value.kind == VALUE_PORT;
    buf_text(out, self->template->services[service->service]);
    buf_text(out, "/");
    if (instance_is_name(instance->name)) {
        buf_text(out, instance->name);
    } else {
        buf_go_quoted(out,
                      slice_str(instance->name)); /* a key written by hand can have any bytes */
    }
    buf_text(out, " is skipped: ");
    if (is_address) {
        buf_printf(out, "its address has no usable %s: ", names[placeholder->value.kind]);
        text = instance->address;
    } else if (placeholder->value.kind == VALUE_METADATA) {
        buf_text(out, "its metadata ");
        buf_go_quoted(out, placeholder->value.metadata);
        buf_text(out, text[0] ? " is not a plain word: " : " is missing");
    } else {
        buf_printf(out, "its %s is not a plain word: ", names[placeholder->value.kind]);
    }
    if (text[0]) {
        size_t len = strlen(text);
        buf_go_quoted(out, slice(text, len < VALUE_BYTES ? len : VALUE_BYTES));
    }
    buf_text(out, "\n");
}

/* Finds the instances that lack a usable value in any section, and omits them from all sections. A proxy may reject a
 * file that refers to a server it does not define. */
static void leave_out(filler_t *self, buf_t *report)
{
    buf_t scratch = {0};
    for (size_t i = 0; i < self->template->parts_n; i++) {
        const template_part_t *part = &self->template->parts[i];
        if (part->kind != PART_SERVICE || part->is_inverted) {
            continue;
        }
        const template_instances_t *all = &self->services[part->service];
        for (size_t k = next_instance(self, part, 0); k < all->n;
             k = next_instance(self, part, k + 1)) {
            buf_clear(&scratch);
            iteration_t iteration = {.instance = &all->items[k]};
            const template_part_t *placeholder = write_body(self, part, &iteration, &scratch);
            if (placeholder) {
                self->left_out[part->service][k] = true;
                report_left_out(self, part, &all->items[k], placeholder, report);
            }
        }
    }
    buf_deinit(&scratch);
}

static uint32_t greatest_weight(const filler_t *self, const template_part_t *service)
{
    const template_instances_t *all = &self->services[service->service];
    uint32_t greatest = 0;
    for (size_t i = next_instance(self, service, 0); i < all->n;
         i = next_instance(self, service, i + 1)) {
        greatest = all->items[i].weight > greatest ? all->items[i].weight : greatest;
    }
    return greatest;
}

/* Returns 0, or 1 if the output is too long. */
static int write_service(const filler_t *self, const template_part_t *service, buf_t *out)
{
    const template_instances_t *all = &self->services[service->service];
    size_t i = next_instance(self, service, 0);
    if (service->is_inverted) {
        if (i == all->n) {
            (void)write_body(self, service, &(iteration_t){0},
                             out); /* the body has only literal text */
        }
        return out->len > LIMIT_RENDERED_BYTES;
    }
    iteration_t iteration = {.is_first = true, .weight_max = greatest_weight(self, service)};
    for (; i < all->n && out->len <= LIMIT_RENDERED_BYTES;
         i = next_instance(self, service, i + 1)) {
        iteration.instance = &all->items[i];
        (void)write_body(self, service, &iteration, out); /* cannot fail after leave_out */
        iteration.is_first = false;
    }
    return out->len > LIMIT_RENDERED_BYTES;
}

int template_fill(const template_t *self, const template_instances_t *services, buf_t *out,
                  buf_t *left_out)
{
    filler_t filler = {.template = self, .services = services};
    filler.left_out = xcalloc(self->services_n + 1, sizeof *filler.left_out);
    for (size_t i = 0; i < self->services_n; i++) {
        filler.left_out[i] = xcalloc(services[i].n + 1, sizeof **filler.left_out);
    }
    leave_out(&filler, left_out);
    int rc = 0;
    for (size_t i = 0; i < self->parts_n && rc == 0; i++) {
        const template_part_t *part = &self->parts[i];
        if (part->kind == PART_SERVICE) {
            rc = write_service(&filler, part, out);
            i = part->end;
        } else {
            buf_append(out, part->text.data, part->text.len);
        }
    }
    for (size_t i = 0; i < self->services_n; i++) {
        free(filler.left_out[i]);
    }
    free(filler.left_out);
    return rc;
}

/* ---- names that match nothing ---- */

static void warn_of_filters(const template_t *self, const template_part_t *service,
                            const template_instances_t *all, buf_t *out)
{
    for (size_t i = 0; i < service->words_n && all->n > 0; i++) {
        bool is_matched = template_is_state(service->words[i]);
        for (size_t k = 0; k < all->n && !is_matched; k++) {
            is_matched = has_metadata(&all->items[k], service->words[i]);
        }
        if (!is_matched) {
            buf_printf(out, "line %zu: no instance of %s has the metadata ", service->line,
                       self->services[service->service]);
            buf_go_quoted(out, service->words[i]);
            buf_text(out, "\n");
        }
    }
}

void template_warn(const template_t *self, const template_instances_t *services, buf_t *out)
{
    buf_append(out, self->warnings.data, self->warnings.len);
    for (size_t i = 0; i < self->services_n; i++) {
        if (services[i].n == 0) {
            buf_printf(out, "the service %s has no registered instances\n", self->services[i]);
        }
    }
    for (size_t i = 0; i < self->parts_n; i++) {
        const template_part_t *part = &self->parts[i];
        if (part->kind == PART_SERVICE && !part->is_inverted) {
            warn_of_filters(self, part, &services[part->service], out);
        }
    }
}
