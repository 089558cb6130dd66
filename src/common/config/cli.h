/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the command lines of all programs share: --help, --version, --config=FILE, --check-config, one
 * specific line on stderr and status 2 for a usage error, one clear line and status 1 for any other.
 */
#pragma once

#include "common/base/timestamp.h"
#include "common/base/units.h"
#include "common/config/config.h"
#include "common/config/failure.h"

/* CLI_CONFIG (EX_CONFIG of sysexits.h): of a daemon that only a person can help; its unit does not start it again. */
enum { CLI_OK = 0, CLI_FAILED = 1, CLI_USAGE = 2, CLI_CONFIG = 78 };

/* An option beside the common ones: exactly one of @flag, @text, @number is set. */
struct cli_option {
    const char *name; /* long name, without -- */
    const char *alias; /* another long name, or NULL */
    char letter;      /* or 0 */
    const char *value; /* what --help calls its value; NULL: a flag */
    const char *text;
    const char *by_default; /* --help appends "(default: ...)" */
    bool *flag;
    const char **string;
    uint64_t *number; /* value >= 0 */
    uint64_t unit_ns; /* if set, @number is a duration in this unit, and values such as 2min are accepted */
    uint64_t min, max; /* the range of @number, if @max is not 0 */
    const char *requires, *excludes; /* for the tercet command: another option that must, or must not, be given with it */
};
enum { CLI_OPTIONS_MAX = 24 };

struct cli {
    const char *program;  /* "tercet-meta" */
    const char *synopsis; /* "--config=FILE --id=N" */
    const char *summary;  /* a sentence or two for --help */
    const char *examples; /* command lines for --help, one per line, each with an optional "# comment" */
    const struct cli_option *options; /* ends with a NULL name; may be NULL */
    bool config;          /* takes --config=FILE and --check-config ... */
    bool writes_config;   /* ... or, as it makes that file, --config alone */
    bool hides_config;    /* the command works through a mount and only tolerates these options, so --help omits them */
    bool own_help;        /* cli_parse() leaves --help to the caller */
    bool settings;        /* --help says where the settings of the configuration are */
    const char *key_name; /* its own key file beside the configuration, if there is one; NULL: "key", like all */
    const char *server;   /* "meta", "storage": --check-config with --id looks at its directory, too; NULL: no server */

    /* filled by cli_parse() */
    const char *key; /* of --key=FILE; NULL: not given */
    const char *config_path; /* --config, or else $TERCET_CONFIG, or else CONFIG_PATH_DEFAULT */
    bool config_given, config_from_env;
    const char *cluster_path; /* a path on a mount of the cluster that is meant, or NULL; commands may set it themselves */
    const char *mount_key;    /* the key file of that mount, to be used in place of the configuration's; NULL otherwise */
    bool check_config, help;
    uint32_t given; /* a bit for each of the options that was given */
    int n_args; /* what follows the options; borrowed from argv */
    char **args;
    char **argv; /* all of it, borrowed */
};

/* Parse. True: go on. False: all is said, exit with *ret_status. */
TC_MUST_CHECK bool cli_parse(struct cli *c, int argc, char **argv, int *ret_status);
/* Whether the program's own option @name was given. */
bool cli_given(const struct cli *c, const char *name);
/* Whether @word is one of @options or of the common options, and takes the next word as its value. */
bool cli_value_follows(const struct cli_option *options, const char *word);
void cli_print_option(const struct cli_option *o);
void cli_print_common_options(const struct cli *c);
/* Load the configuration named by cli_parse(); with --check-config report and end there, as does an error. */
TC_MUST_CHECK bool cli_config(struct cli *c, struct config **ret_config, int *ret_status);

/* Take up the key that this process speaks with (own_key.h): that of --key=FILE, or as @config says, which may be NULL.
 * cli_config() does it. */
TC_MUST_CHECK bool cli_key(struct cli *c, const struct config *config, int *ret_status);

/* Print "PROGRAM: text" on stderr, with any control characters quoted. They return CLI_USAGE and CLI_FAILED. */
int cli_usage_error(const struct cli *c, const char *fmt, ...) TC_PRINTF(2, 3);
int cli_failed(const struct cli *c, const char *fmt, ...) TC_PRINTF(2, 3);
/* Like cli_failed(), for a failure that has a more specific code than FAIL_OTHER. */
int cli_fail(const struct cli *c, enum failure code, const char *fmt, ...) TC_PRINTF(3, 4);
/* Reports "NAME: reason" with the code of @err, which is an errno of either sign or -TC_E_x. It quotes @name. */
int cli_fail_on(const struct cli *c, const char *name, int err);
/* The code of the first specific failure that has been reported. A refused key takes precedence, because it causes the others. */
enum failure cli_failure(void);
/* The same for a warning or a remark, which does not make the command fail. */
void cli_note(const struct cli *c, const char *fmt, ...) TC_PRINTF(2, 3);
/* @fn is called before each such message, to erase a progress line. */
void cli_before_report(void (*fn)(void));
/* The errors that have been printed, one per line. */
const char *cli_errors(void);
/* text_quote() for use as a printf() argument. The result stays valid for the next 15 calls. Only the main thread may call these. */
const char *cli_quote(const char *name);
const char *cli_printable(const char *text); /* for messages, which are quoted only if they would disturb a terminal */
const char *cli_quote_n(const char *name, size_t n);

/*
 * Parse a value (units.h, timestamp.h). They return 0, or CLI_USAGE after printing "invalid @what TEXT: reason". If the value is
 * ambiguous, they print how it was understood.
 */
TC_MUST_CHECK int cli_size(const struct cli *c, const char *what, const char *text, uint64_t *ret);
TC_MUST_CHECK int cli_count(const struct cli *c, const char *what, const char *text, uint64_t *ret);
TC_MUST_CHECK int cli_duration(const struct cli *c, const char *what, const char *text, uint64_t unit_ns, uint64_t *ret);
enum {
    CLI_TIME_UTC = 1,  /* a time without a zone is in UTC, not in local time */
    CLI_TIME_END = 2,  /* a day or a minute stands for its end, not its start */
    CLI_TIME_PAST = 4, /* a time in the future is refused */
};
TC_MUST_CHECK int cli_time(const struct cli *c, const char *what, const char *text, unsigned flags, uint64_t *ret);
/* Warns, as cli_time() does, if the time @text could be minutes or months ago, and returns whether it did. @text may be NULL. */
bool cli_time_warn(const struct cli *c, const char *text);

/* The one of @names that was meant by a mistyped @word; NULL: none is like it. */
const char *cli_meant(const char *word, const char *const *names, size_t n);
/* What a daemon that failed with @err ends with: CLI_CONFIG or CLI_FAILED. */
int cli_status_of(int err);

struct env;
/* What every daemon's main does first: many descriptors, no SIGPIPE, the log's level, a new env. */
TC_MUST_CHECK int cli_daemon_env(const struct cli *c, const struct config *config, struct env **ret_env);

/* A store needs so many descriptors: 256 for the index, 128 for logs, members and other stores, the rest for chunks and clients. */
enum { CLI_FILES_MIN = 512, CLI_FILES_OWN = 384 };
/* May a daemon open enough files? Else all is said: return *ret_status. *ret_files: how many. */
TC_MUST_CHECK bool cli_files(const struct cli *c, uint32_t *ret_files, int *ret_status);

/* Start this program again, at once, with its arguments and its pid: nothing of the old one is left (ports, threads,
 * locks). Returns an exit status, and only if that fails. */
int cli_again(const struct cli *c, const char *why);
/*
 * A daemon whose disk is so full that its own records no longer fit ends, and comes back by itself when there
 * is room; until then it is down, which the others are made for. cli_again_with_room() starts this program
 * again, at once, with its arguments and its pid (nothing of the old one is left: ports, threads, locks); it returns only
 * if that fails. The new one's cli_await_room(), called before anything is opened, waits until the file system
 * of @dir has room again; in a program started in any other way it does nothing. Signals end the waiting.
 */
int cli_again_with_room(const struct cli *c, const char *dir);
void cli_await_room(const char *dir);
/* The same, but it gives up after @seconds, for a daemon that can start on a full disk and has to run in order to free space. */
void cli_await_room_for(const char *dir, unsigned seconds);

/* Takes over the allocated @text, which then lives as long as the command line does. */
char *cli_keep(char *text);
