/* options_steps: the steps of options_parse, each in its own file. Pure; private to this folder and its tests. Unless
 * noted otherwise, a function that returns `char *` returns NULL on success, or an error that the caller frees. */
#pragma once

#include "server/options/options.h"

/* Parses the command line in the syntax of Go's flag package. Returns 0, or 2 and sets *message. A request for help
 * ends the parsing, and sets *help and self->action. *stray is the first argument that is not a flag (borrowed from
 * argv), or NULL. */
int options_parse_args(flag_set_t *flags, int argc, char *const *argv, bool *help,
                       const char **stray, options_t *self, char **message)
    __attribute__((warn_unused_result));

/* Applies the ETCD_* and QUORAL_* variables. Returns 0, or 1 with the error in the last note. */
int options_parse_env(flag_set_t *flags, char *const *environment, options_t *self)
    __attribute__((warn_unused_result));
/* Returns --compact-when-full, or its default for this installation. */
bool options_compacts_when_full(const flag_set_t *flags, char *const *environment);
/* Returns the borrowed value of a variable, or "" if it is unset. */
const char *options_variable(char *const *environment, const char *name);
/* Warns about the variables of Bitnami's image that would be ignored, and forbids bootstrapping with them. */
void options_check_bitnami(const flag_set_t *flags, char *const *environment, options_t *self);
/* Sets *value to the borrowed value of a flag's variable, or to "" if it is unset. Returns 1 if the ETCD_ and QUORAL_
 * variables disagree. */
int options_env_value(flag_t flag, char *const *environment, options_t *self, const char **value)
    __attribute__((warn_unused_result));

/* Returns whether the command line or the environment turns a boolean flag on. It may set the flag. */
bool options_is_enabled(flag_set_t *flags, flag_t flag, char *const *environment);

/* Parses the content of a configuration file. Ignored keys are reported in notes. */
char *options_parse_yaml(flag_set_t *flags, slice_t content, options_t *self)
    __attribute__((warn_unused_result));

/* Checks all values, and fills in `self`. An error that etcd also has contains etcd's text unbroken, because scripts
 * search for it. The names of the flags come before or after that text. */
char *options_check(const flag_set_t *flags, options_t *self) __attribute__((warn_unused_result));

/* Returns whether a boolean flag is true, or another flag is given and not empty. */
bool options_is_on(const flag_set_t *flags, flag_t flag);
/* Gives the flag this value, unless it is on. */
void options_set_default(flag_set_t *flags, flag_t flag, const char *text);
bool options_has_advertised_client(const flag_set_t *flags, const options_t *self);

/* Reads the file in --secret, and changes the defaults of other flags for it. It runs before options_prepare_join. */
char *options_prepare_secret(flag_set_t *flags, options_read_t read_file, options_t *self)
    __attribute__((warn_unused_result));
/* Returns the list with https:// in place of each http://. The caller frees it. */
char *options_with_https(const char *urls);

/* Parses --join, and changes the defaults of other flags for it. It runs before options_check. */
char *options_prepare_join(flag_set_t *flags, options_t *self) __attribute__((warn_unused_result));
/* Checks that joining is authorized, and that no flag conflicts with it. The other flags must have been checked. */
char *options_check_join(const flag_set_t *flags, options_t *self)
    __attribute__((warn_unused_result));
/* Sets `known_hosts` from the advertised client URLs. */
void options_list_known_hosts(options_t *self);

/* This is not a flag, so that it can be set before an upgrade. It also applies with a configuration file. */
#define ALLOW_OPEN_MEMBER "QUORAL_ALLOW_OPEN_MEMBER"
/* Reads that variable. It runs before options_check. */
char *options_prepare_exposure(char *const *environment, options_t *self)
    __attribute__((warn_unused_result));
/* Fails if the member would serve anyone by mistake. The other flags must have been checked. */
char *options_check_exposure(const flag_set_t *flags, char *const *environment,
                             const options_t *self) __attribute__((warn_unused_result));

#define NO_DISCOVERY                                                                               \
    "discovery services are not supported: use --initial-cluster or --discovery-srv"

/* Returns the flag's number, or `max` with a warning if the number is larger. */
uint64_t options_at_most(const flag_set_t *flags, flag_t flag, uint64_t max, options_t *self);
/* Adds the warning "--FLAG TEXT". */
void options_warn(options_t *self, flag_t flag, const char *text);

/* Forbids bootstrapping a new member with these settings, while a member that has data may still start. This is for
 * clear mistakes that earlier versions accepted. Takes `reason`, and keeps only the first one. */
void options_refuse_new(options_t *self, char *reason);

/* Warns about values that are probably not meant literally. Some placeholders also forbid bootstrapping. */
void options_check_suspicious(const flag_set_t *flags, options_t *self);

/* Warns about flags that have no effect. The discovery flags also forbid bootstrapping. */
void options_check_support(const flag_set_t *flags, options_t *self);

char *options_check_gates(const flag_set_t *flags, options_t *self)
    __attribute__((warn_unused_result));

char *options_check_level(const flag_set_t *flags, options_t *self)
    __attribute__((warn_unused_result));

char *options_check_backup(const flag_set_t *flags, options_t *self)
    __attribute__((warn_unused_result));

char *options_check_dns(const flag_set_t *flags, options_t *self)
    __attribute__((warn_unused_result));

/* Checks the flags for tokens and password hashing. */
char *options_check_auth(const flag_set_t *flags, options_t *self)
    __attribute__((warn_unused_result));
void options_deinit_auth(auth_options_t *self);

/* Checks the ZeroMQ flags. The client URLs must have been checked. */
char *options_check_native(const flag_set_t *flags, options_t *self)
    __attribute__((warn_unused_result));

/* Checks the flags for log rotation. The log outputs must have been checked. */
char *options_check_rotation(const flag_set_t *flags, options_t *self)
    __attribute__((warn_unused_result));

/* Checks the TLS flags for clients and peers. The listen URLs must have been checked. */
char *options_check_tls(const flag_set_t *flags, options_t *self)
    __attribute__((warn_unused_result));
/* Called by options_check_tls once the TLS versions and cipher suites are known. */
char *options_check_peer_tls(const flag_set_t *flags, options_t *self)
    __attribute__((warn_unused_result));
/* Returns whether any peer URL, of this member or of another, is https. */
bool options_peers_use_tls(const flag_set_t *flags);
/* Checks the validity period of generated certificates. */
char *options_check_validity(const tls_options_t *self) __attribute__((warn_unused_result));
void options_deinit_tls(tls_options_t *self);

/* Fails if two flags name the same listen address. */
char *options_check_address_conflicts(const options_t *self) __attribute__((warn_unused_result));

/* Disables the derived ZeroMQ addresses if one of them conflicts with a configured address. */
void options_disable_conflicting_defaults(options_t *self);

/* If there is a configuration file, rewrites the flags in a message as its keys: "--name is …" becomes "configuration
 * file c: line 3: name is …". Takes `text`; the caller frees the result. */
char *options_locate(const options_t *self, char *text);

/* Returns whether this word of the command line is a command or one of its arguments, and if so stores it. */
bool options_take_command_word(options_t *self, const char *word);
/* Returns whether there is a command, but no setting at all. It then applies to the Debian package's member. */
bool options_needs_packaged_file(const flag_set_t *flags, const options_t *self);
/* Returns NULL, or an error that the caller frees. */
char *options_check_command(const flag_set_t *flags, const options_t *self);
