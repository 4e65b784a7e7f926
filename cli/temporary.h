/* temporary: chooses the directory for a temporary copy of a database. Reads the file system. */
#pragma once

/* Returns TMPDIR, or else the first writable one of /var/tmp, /tmp and the working directory. */
const char *temporary_directory(char *const *env);
