#include "cli/man.h"

#include <stdlib.h>
#include <string.h>

#include "base/text/roff.h"
#include "base/xalloc.h"

static void print_flags(const flag_def_t *defs, buf_t *out)
{
    for (; defs != NULL && defs->name != NULL; defs++) {
        char shorthand[] = {'-', defs->shorthand, ',', ' ', 0};
        char *term = xasprintf("%s--%s", defs->shorthand != 0 ? shorthand : "", defs->name);
        char *initial = flag_default_text(defs);
        char *usage = xasprintf("%s%s", defs->usage, initial);
        roff_entry(out, term, flag_kind_name(defs->kind));
        roff_text(out, usage);
        free(term);
        free(initial);
        free(usage);
    }
}

/* Prints a command and its subcommands. `words` is its full name. */
static void print_command(const command_t *command, const char *words, buf_t *out)
{
    buf_text(out, ".SS ");
    roff_words(out, words);
    if (command->arguments != NULL) {
        buf_byte(out, ' ');
        roff_words(out, command->arguments);
    }
    buf_byte(out, '\n');
    roff_text(out, command->text != NULL ? command->text : command->summary);
    print_flags(command->flags, out);
    print_flags(command->shared_flags, out);
    for (size_t i = 0; command->children != NULL && command->children[i] != NULL; i++) {
        char *below = xasprintf("%s %s", words, command->children[i]->name);
        print_command(command->children[i], below, out);
        free(below);
    }
}

static void print_group(const command_t *root, command_group_t group, buf_t *out)
{
    bool is_begun = false;
    for (size_t i = 0; root->children[i] != NULL; i++) {
        const command_t *command = root->children[i];
        if (command->group != group) {
            continue;
        }
        if (!is_begun) {
            buf_printf(out, ".SH %s\n", command_group_title(group));
            is_begun = true;
        }
        print_command(command, command->name, out);
    }
}

void program_print_man(const program_t *program, const char *version, buf_t *out)
{
    const command_t *root = program->root;
    /* The NAME section takes only the summary's first clause. */
    char *summary = xstrndup(root->summary, strcspn(root->summary, ".;"));
    roff_begin(out, root->name, 1, version, summary);
    free(summary);
    buf_printf(out, ".SH SYNOPSIS\n.B %s\n.I command\n[flags]\n.SH DESCRIPTION\n", root->name);
    roff_text(out, root->text != NULL ? root->text : root->summary);
    for (int group = GROUP_NONE; group <= GROUP_UTILITY; group++) {
        print_group(root, (command_group_t)group, out);
    }
    buf_text(out, ".SH OPTIONS\n");
    roff_text(out, program->globals_text);
    print_flags(program->globals, out);
}
