/* completion: scripts for shells, made from the tree of commands. */
#include <string.h>

#include "cli/cli.h"

/* "get put del …", or the flags of a command as "--prefix --rev …". */
static void print_names(const command_t *command, FILE *out)
{
    for (size_t i = 0; command->children[i] != NULL; i++) {
        fprintf(out, "%s%s", i > 0 ? " " : "", command->children[i]->name);
    }
}

static void print_flag_names(const flag_def_t *defs, FILE *out)
{
    for (; defs != NULL && defs->name != NULL; defs++) {
        fprintf(out, " --%s", defs->name);
    }
}

/* Calls `line` for every command that has no children, with the words that lead to it. */
static void each_leaf(const command_t *root, FILE *out,
                      void (*line)(FILE *out, const char *words, const command_t *command,
                                   const command_t *parent))
{
    for (size_t i = 0; root->children[i] != NULL; i++) {
        const command_t *command = root->children[i];
        if (command->children == NULL) {
            line(out, command->name, command, NULL);
            continue;
        }
        for (size_t k = 0; command->children[k] != NULL; k++) {
            char words[64];
            snprintf(words, sizeof words, "%s %s", command->name, command->children[k]->name);
            line(out, words, command->children[k], command);
        }
    }
}

/* All names by which the program is called. */
static void print_programs(const program_t *program, const char *separator, FILE *out)
{
    fputs(program->root->name, out);
    if (program->alias != NULL) {
        fprintf(out, "%s%s", separator, program->alias);
    }
}

/* ---- bash and zsh ---- */

static void shell_leaf(FILE *out, const char *words, const command_t *command,
                       const command_t *parent)
{
    fprintf(out, "        \"%s\") flags=\"", words);
    print_flag_names(command->flags, out);
    if (parent != NULL) {
        print_flag_names(parent->shared_flags, out);
    }
    fprintf(out, "\" ;;\n");
}

/* What may follow the words in `found`, in terms that both shells have: `names` and `flags`. */
static void print_shell_tables(const program_t *program, FILE *out)
{
    const command_t *root = program->root;
    fprintf(out, "    case \"${found[*]:0:1}\" in\n"
                 "        \"\") names=\"");
    print_names(root, out);
    fprintf(out, "\" ;;\n");
    for (size_t i = 0; root->children[i] != NULL; i++) {
        const command_t *command = root->children[i];
        if (command->children != NULL) {
            fprintf(out, "        %s) [ ${#found[@]} -eq 1 ] && names=\"", command->name);
            print_names(command, out);
            fprintf(out, "\" ;;\n");
        }
    }
    fprintf(out, "        completion) names=\"bash zsh fish powershell\" ;;\n"
                 "    esac\n"
                 "    case \"${found[*]:0:2}\" in\n");
    each_leaf(root, out, shell_leaf);
    fprintf(out, "    esac\n"
                 "    flags=\"$flags --help");
    print_flag_names(program->globals, out);
    fprintf(out, "\"\n");
}

static void print_bash(const program_t *program, FILE *out)
{
    const char *name = program->root->name;
    fprintf(out,
            "# bash completion for %s\n"
            "_%s() {\n"
            "    local current=\"${COMP_WORDS[COMP_CWORD]}\" found=() word flags=\"\" names=\"\"\n"
            "    for word in \"${COMP_WORDS[@]:1:COMP_CWORD-1}\"; do\n"
            "        case \"$word\" in -*) ;; *) found+=(\"$word\") ;; esac\n"
            "    done\n",
            name, name);
    print_shell_tables(program, out);
    fprintf(out,
            "    case \"$current\" in\n"
            "        -*) COMPREPLY=($(compgen -W \"$flags\" -- \"$current\")) ;;\n"
            "        *) COMPREPLY=($(compgen -W \"$names\" -- \"$current\")) ;;\n"
            "    esac\n"
            "}\n"
            "complete -o default -F _%s ",
            name);
    print_programs(program, " ", out);
    fputc('\n', out);
}

/* In a directory of $fpath the file is the function, which has to complete when it is first called. */
static void print_zsh(const program_t *program, FILE *out)
{
    const char *name = program->root->name;
    fprintf(out, "#compdef ");
    print_programs(program, " ", out);
    fprintf(out,
            "\n"
            "# zsh completion for %s\n"
            "_%s() {\n"
            "    local word flags=\"\" names=\"\"\n"
            "    local -a found\n"
            "    for word in \"${(@)words[2,CURRENT-1]}\"; do\n"
            "        case \"$word\" in -*) ;; *) found+=(\"$word\") ;; esac\n"
            "    done\n",
            name, name);
    print_shell_tables(program, out);
    fprintf(out,
            "    if [[ $PREFIX == -* ]]; then\n"
            "        compadd -- ${=flags}\n"
            "    elif [[ -n $names ]]; then\n"
            "        compadd -- ${=names}\n"
            "    else\n"
            "        _files\n"
            "    fi\n"
            "}\n"
            "if [[ ${funcstack[1]} == _%s ]]; then\n"
            "    _%s \"$@\"\n"
            "else\n"
            "    compdef _%s ",
            name, name, name);
    print_programs(program, " ", out);
    fprintf(out, "\nfi\n");
}

/* ---- fish ---- */

/* Ends a `complete` line with its description. Help texts may contain characters that fish expands in quotes. */
static void fish_description(const char *text, FILE *out)
{
    fputs(" -d \"", out);
    for (; *text; text++) {
        fprintf(out, "%s%c", strchr("\"$\\", *text) ? "\\" : "", *text);
    }
    fputs("\"\n", out);
}

static void fish_flags(const command_t *root, FILE *out, const char *condition,
                       const flag_def_t *defs)
{
    for (; defs != NULL && defs->name != NULL; defs++) {
        fprintf(out, "complete -c %s%s -l %s%s", root->name, condition, defs->name,
                defs->kind == FLAG_BOOL ? "" : " -r");
        fish_description(defs->usage, out);
    }
}

static void fish_children(const command_t *root, FILE *out, const char *condition,
                          const command_t *command)
{
    for (size_t i = 0; command->children[i] != NULL; i++) {
        fprintf(out, "complete -c %s -f -n \"%s\" -a %s", root->name, condition,
                command->children[i]->name);
        fish_description(command->children[i]->summary, out);
    }
}

static void print_fish(const program_t *program, FILE *out)
{
    const command_t *root = program->root;
    fprintf(out, "# fish completion for %s\n", root->name);
    if (program->alias != NULL) {
        fprintf(out, "complete -c %s -w %s\n", program->alias, root->name);
    }
    fish_children(root, out, "__fish_use_subcommand", root);
    for (size_t i = 0; root->children[i] != NULL; i++) {
        const command_t *command = root->children[i];
        char condition[96];
        snprintf(condition, sizeof condition, "__fish_seen_subcommand_from %s", command->name);
        if (command->children != NULL) {
            fish_children(root, out, condition, command);
        }
        snprintf(condition, sizeof condition, " -n \"__fish_seen_subcommand_from %s\"",
                 command->name);
        fish_flags(root, out, condition, command->flags);
        fish_flags(root, out, condition, command->shared_flags);
    }
    fprintf(out,
            "complete -c %s -f -n \"__fish_seen_subcommand_from completion\" -a \"bash zsh fish "
            "powershell\"\n",
            root->name);
    fish_flags(root, out, "", program->globals);
}

/* ---- powershell ---- */

static void powershell_leaf(FILE *out, const char *words, const command_t *command,
                            const command_t *parent)
{
    fprintf(out, "    '%s' = '", words);
    print_flag_names(command->flags, out);
    if (parent != NULL) {
        print_flag_names(parent->shared_flags, out);
    }
    fprintf(out, "'\n");
}

static void print_powershell(const program_t *program, FILE *out)
{
    const command_t *root = program->root;
    const char *name = root->name;
    fprintf(out,
            "# powershell completion for %s\n"
            "$%sNames = @{\n"
            "    '' = '",
            name, name);
    print_names(root, out);
    fprintf(out, "'\n    'completion' = 'bash zsh fish powershell'\n");
    for (size_t i = 0; root->children[i] != NULL; i++) {
        const command_t *command = root->children[i];
        if (command->children != NULL) {
            fprintf(out, "    '%s' = '", command->name);
            print_names(command, out);
            fprintf(out, "'\n");
        }
    }
    fprintf(out, "}\n$%sFlags = @{\n", name);
    each_leaf(root, out, powershell_leaf);
    fprintf(out, "}\n$%sGlobalFlags = '--help", name);
    print_flag_names(program->globals, out);
    fprintf(out, "'\nRegister-ArgumentCompleter -Native -CommandName ");
    print_programs(program, ", ", out);
    fprintf(out,
            " -ScriptBlock {\n"
            "    param($word, $ast, $position)\n"
            "    $words = @($ast.CommandElements | Select-Object -Skip 1 |\n"
            "        Where-Object { $_.Extent.EndOffset -lt $position } |\n"
            "        ForEach-Object { $_.ToString() } | Where-Object { $_ -notlike '-*' })\n"
            "    $path = $words -join ' '\n"
            "    $options = if ($word -like '-*') {\n"
            "        \"$($%sFlags[$path]) $%sGlobalFlags\"\n"
            "    } else { $%sNames[$path] }\n"
            "    \"$options\" -split ' ' | Where-Object { $_ -and $_ -like \"$word*\" } |\n"
            "        ForEach-Object { [System.Management.Automation.CompletionResult]::new($_) }\n"
            "}\n",
            name, name, name);
}

int program_complete(cli_t *cli, const strings_t *args)
{
    static const struct {
        const char *shell;
        void (*print)(const program_t *program, FILE *out);
    } shells[] = {
        {"bash", print_bash},
        {"zsh", print_zsh},
        {"fish", print_fish},
        {"powershell", print_powershell},
    };
    if (args->n != 1) {
        return cli_fail(cli, EXIT_ERROR, "accepts 1 arg(s), received %zu", args->n);
    }
    for (size_t i = 0; i < sizeof shells / sizeof shells[0]; i++) {
        if (strcmp(shells[i].shell, args->items[0]) == 0) {
            shells[i].print(cli->program, cli->out);
            return EXIT_DONE;
        }
    }
    fputs("Warning: the supported shells are bash, zsh, fish and powershell\n", cli->err);
    return cli_fail(cli, EXIT_ERROR, "invalid argument \"%s\" for \"%s completion\"",
                    args->items[0], cli->program->root->name);
}
