/* dir: operations on whole directories, built on store/io/io.h. Functions that return int return 0, or a negative errno
 * with a message in *error, which the caller frees. */
#pragma once

#include "store/io/io.h"

bool dir_is_missing(io_t *io, const char *path);
/* Returns true if the file `path` can be opened for reading. */
bool dir_has_file(io_t *io, const char *path);
int dir_is_empty(io_t *io, const char *path, bool *yes, char **error);
/* Creates the directory if it is missing, and then syncs its parent. */
int dir_make(io_t *io, const char *path, const char *parent, char **error);
/* Calls dir_make for each component of the path. */
int dir_make_path(io_t *io, const char *path, char **error);
/* Removes a store's directory and the files in it. It must not have subdirectories. Does not sync the parent. */
int dir_remove(io_t *io, const char *path, char **error);

/* These three change the file `name` in `dir`, and then sync `dir`. */
/* Creates an empty file, unless the file exists. */
int dir_create_file(io_t *io, const char *dir, const char *name, char **error);
/* Writes "<name>.tmp" and renames it, so that a crash leaves either the old content or the new. */
int dir_replace_file(io_t *io, const char *dir, const char *name, slice_t content, char **error);
/* A missing file is not an error. */
int dir_delete_file(io_t *io, const char *dir, const char *name, char **error);
