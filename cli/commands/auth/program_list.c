#include "cli/commands/auth/program_list.h"

#include <stdlib.h>

#include "base/text/confusable.h"
#include "base/text/go_value.h"
#include "base/text/redact.h"
#include "base/text/text_lines.h"
#include "base/time/time_units.h"
#include "base/xalloc.h"
#include "cli/commands/auth/credentials.h"
#include "cli/pki_files.h"

static bool is_blank(uint8_t c)
{
    return c == ' ' || c == '\t';
}

/* Moves the first word of *rest to `word`, without its quotes. */
static char *take_word(slice_t *rest, buf_t *word)
{
    uint8_t quote = 0;
    for (; rest->len > 0 && (quote || !is_blank(rest->data[0])); *rest = slice_skip(*rest, 1)) {
        const uint8_t c = rest->data[0];
        const confusable_t *confusable = quote ? NULL : confusable_at_start(*rest);
        if (confusable) {
            return xasprintf("found %s; retype it, or quote it if it is intended",
                             confusable->name);
        }
        if (quote != '\'' && (c == '\\' || c == '$' || c == ';')) {
            return xasprintf(
                "%c has no special meaning here; put it in single quotes if it is intended", c);
        }
        if (quote ? c == quote : c == '"' || c == '\'') {
            quote = quote ? 0 : c;
        } else {
            buf_byte(word, c);
        }
    }
    return quote ? xstrdup("a quote is not closed") : NULL;
}

static char *split(slice_t line, strings_t *words)
{
    char *error = NULL;
    while (!error && line.len > 0 && line.data[0] != '#') {
        if (is_blank(line.data[0])) {
            line = slice_skip(line, 1);
            continue;
        }
        buf_t word = {0};
        error = take_word(&line, &word);
        char *text = buf_take_text(&word);
        strings_add(words, text);
        free(text);
    }
    return error;
}

static char *check_flags(const flags_t *flags)
{
    if (flags_changed(flags, "replace")) {
        return xstrdup("remove --replace: files are replaced when necessary");
    }
    if (flags_changed(flags, "advertise-endpoints") ||
        flags_changed(flags, "advertise-native-endpoints")) {
        return xstrdup("pass the --advertise flags to `credentials apply` itself");
    }
    const char *output = flags_string(flags, "output");
    if (flags_changed(flags, "output") && (!output[0] || output[0] == '-')) {
        return xstrdup("--output needs a file");
    }
    /* Compose replaces an unset variable with nothing, which makes the next flag the value. */
    for (size_t i = 0; i < flags->n; i++) {
        const cli_flag_t *flag = &flags->items[i];
        for (size_t k = 0; k < flag->strings.n; k++) {
            if (strncmp(flag->strings.items[k], "--", 2) == 0) {
                return xasprintf("flag needs an argument: --%s", flag->def->name);
            }
        }
    }
    return NULL;
}

static char *add_entry(program_list_t *self, const char *user, const flags_t *flags)
{
    int64_t ns = 0;
    if (program_list_has(self, user)) {
        return xasprintf("\"%s\" is listed twice; put all its permissions on one line", user);
    }
    if (!go_parse_duration(flags_string(flags, "expires"), &ns, NULL) || ns < (int64_t)NS_PER_S) {
        return xstrdup("--expires must be a duration of at least a second, such as 90d or 12h");
    }
    self->items = xgrow(self->items, &self->capacity, self->count + 1, sizeof *self->items);
    program_entry_t *entry = &self->items[self->count++];
    *entry = (program_entry_t){
        .user = xstrdup(user),
        .output = flags_changed(flags, "output") ? xstrdup(flags_string(flags, "output")) : NULL,
        .lifetime = xstrdup(flags_string(flags, "expires")),
        .lifetime_s = (uint64_t)ns / NS_PER_S};
    char *error = credentials_grants_read(flags, &entry->grants);
    if (!error && entry->grants.read.n + entry->grants.readwrite.n == 0) {
        return xasprintf("\"%s\" needs a permission, such as --read /app/", user);
    }
    return error;
}

static char *parse_words(program_list_t *self, const strings_t *words)
{
    flags_t flags = {0};
    strings_t names = {0};
    char *error = NULL;
    flags_add(&flags, credentials_create.flags);
    if (flags_parse(&flags, words->items, words->n, &names, &error) == 0 && names.n == 1) {
        error = pki_check_client_name(names.items[0]);
        error = error ? error : check_flags(&flags);
        error = error ? error : add_entry(self, names.items[0], &flags);
    } else if (!error && names.n > 1) {
        error = xasprintf("expected one name, but found \"%s\" and \"%s\": put each program on its "
                          "own line, and a flag before each prefix or service",
                          names.items[0], names.items[1]);
    } else if (!error) {
        error = xstrdup("expected one name and its permissions, such as `worker --serve resize`");
    }
    strings_deinit(&names);
    flags_deinit(&flags);
    return error;
}

char *program_list_parse(slice_t content, program_list_t *out)
{
    *out = (program_list_t){0};
    if (content.len > PROGRAM_LIST_BYTES_MAX) {
        return xasprintf("the list exceeds %d bytes", PROGRAM_LIST_BYTES_MAX);
    }
    buf_t text = {0};
    char *error = text_lines(content, &text);
    slice_t rest = buf_slice(&text);
    for (size_t number = 1; !error && rest.len > 0; number++) {
        strings_t words = {0};
        char *reason = split(slice_take_until(&rest, '\n'), &words);
        reason = reason || words.n == 0 ? reason : parse_words(out, &words);
        for (size_t i = 0; reason && i < words.n;
             i++) { /* the file may be another one, with secrets */
            reason = redact_unknown_in(reason, words.items[i]);
        }
        error = reason ? xasprintf("line %zu: %s", number, reason) : NULL;
        free(reason);
        strings_deinit(&words);
    }
    buf_deinit(&text);
    if (!error && out->count == 0) {
        error = xstrdup("the list is empty; to remove the last program, use `user delete`");
    }
    if (error) {
        program_list_deinit(out);
    }
    return error;
}

bool program_list_has(const program_list_t *self, const char *user)
{
    for (size_t i = 0; i < self->count; i++) {
        if (strcmp(self->items[i].user, user) == 0) {
            return true;
        }
    }
    return false;
}

void program_list_deinit(program_list_t *self)
{
    for (size_t i = 0; i < self->count; i++) {
        free(self->items[i].user);
        free(self->items[i].output);
        free(self->items[i].lifetime);
        credentials_grants_deinit(&self->items[i].grants);
    }
    free(self->items);
    *self = (program_list_t){0};
}
