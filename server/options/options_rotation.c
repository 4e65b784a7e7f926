/* Checks the flags for log rotation, with the rules and error texts of setupLogRotation in etcd's embed package. */
#include <stdlib.h>
#include <string.h>

#include "base/xalloc.h"
#include "server/options/options_steps.h"

static size_t count_files(const log_options_t *log)
{
    size_t count = 0;
    for (size_t i = 0; i < log->output_count; i++) {
        count += strcmp(log->outputs[i], "stderr") != 0 && strcmp(log->outputs[i], "stdout") != 0;
    }
    return count;
}

static void warn(options_t *options, const char *text)
{
    options_note(options, LEVEL_WARN, text, NULL);
}

char *options_check_rotation(const flag_set_t *flags, options_t *options)
{
    log_options_t *log = &options->log;
    if (!flags->values[FLAG_LOG_ROTATION].yes) {
        if (flags->values[FLAG_LOG_ROTATION_JSON].is_set) {
            warn(options, "--log-rotation-config-json has no effect without --enable-log-rotation");
        }
        return NULL;
    }
    size_t files = count_files(log);
    if (files > 1 || (files == 0 && log->output_count == 1)) {
        return xstrdup("--log-outputs requires a single file path when --log-rotate-config-json is "
                       "defined (--enable-log-rotation is set)");
    }
    buf_t unknown = {0};
    char *error =
        log_rotation_parse(flags->values[FLAG_LOG_ROTATION_JSON].text, &log->rotation, &unknown);
    if (error) {
        char *located = xasprintf("--log-rotation-config-json: %s", error);
        free(error);
        error = located;
    }
    if (unknown.len > 0) {
        options_note(options, LEVEL_WARN, "--log-rotation-config-json: unknown keys are ignored",
                     LOG_FIELDS(log_slice("keys", buf_slice(&unknown))));
    }
    if (files == 0) {
        warn(options, "--enable-log-rotation has no effect: --log-outputs contains no file");
    }
    buf_deinit(&unknown);
    log->rotates = files == 1;
    return error;
}
