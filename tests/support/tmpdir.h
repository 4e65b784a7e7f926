/* tmpdir: a fresh directory for one test, removed with all that is in it. */
#pragma once

char *tmpdir_new(void); /* path; yours, give it to tmpdir_destroy */
/* Where there is a file system in memory: to sync takes no time there. */
char *tmpdir_new_in_memory(void);
void tmpdir_destroy(char **path_p);

/* FIXTURE(tmpdir_set_up, tmpdir_tear_down) gives each test such a directory, `tmpdir`. */
extern char *tmpdir;
int tmpdir_set_up(void **state);
int tmpdir_tear_down(void **state);
