/* bucket: lists and downloads the uploaded files of a continuous backup, by running rclone and age. Uses files and
 * processes; one owner. Functions that return `char *` return NULL, or an error that the caller frees. */
#pragma once

#include "cli/cli.h"
#include "store/etcd/backup_catalog.h"

typedef struct {
    const cli_t *cli;
    const char *remote; /* as rclone names it */
    const char *dir; /* absolute, because rclone takes a relative path with a colon for a remote */
    const char *identity; /* age's key file, or NULL if the files were uploaded without age */
    bool has_failed;      /* rclone or age has printed an error about some file */
} bucket_t;

/* How much of `remote` a message may show. In rclone's connection strings, access keys follow a comma. */
int bucket_name_len(const bucket_t *self);

/* Reads one name per line, and takes those that end with `suffix`, without it. Fails if none is a backup's. */
char *bucket_read_listing(FILE *in, const char *suffix, catalog_t *catalog);
char *bucket_list(const bucket_t *self, catalog_t *catalog);
/* Downloads the files that `dir` has no intact copy of. One that cannot be downloaded only sets `has_failed`, because
 * rclone also fails on damage in an encrypted file, which the caller may be able to do without. */
char *bucket_download(bucket_t *self, const catalog_t *wanted);
