/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The table of commands. Each cmd_*.c describes one family, such as `tercet trash`, with a row for each of its subcommands, and tercet.c
 * lists the families. The dispatcher selects a row, refuses the options and arguments that it does not name, carries out --check-config,
 * connects, and only then runs it. The help, the manual page and the completion come from the same rows.
 */
#pragma once

#include "admin/query/leader.h"
#include "admin/query/storage_query.h"
#include "cli/json_output.h"

/* What a subcommand works on, which decides its common options and what the dispatcher provides. */
enum needs {
    NEEDS_NOTHING, /* There is no configuration, and so no --config, --key or --check-config. */
    NEEDS_HOST,    /* The subcommand writes this host's configuration, so it has --config and --key, but no --check-config. */
    NEEDS_FILES,   /* It works on local files, and reads the configuration itself. */
    NEEDS_MOUNT,   /* It works through a mount. If it may call context_connect() itself, its options include "servers". */
    NEEDS_CONFIG,  /* It gets the event loop and the metadata servers of the configuration. It refuses --servers. */
    NEEDS_CLUSTER, /* It gets the servers in any of the ways of cluster_select.c, including a path as the last argument. */
    NEEDS_MAP,     /* It also gets the leader's status and the cluster map. */
};

/* A storage node or a metadata server. */
struct daemon_name {
    bool storage;
    uint32_t id;
};

/* What a subcommand runs with. The dispatcher releases all of it. */
struct context {
    struct cli *cli; /* Its arguments start after the subcommand's words. */
    const struct subcommand *command;
    bool json;
    const char *servers;       /* --servers, or NULL */
    struct daemon_name daemon; /* the argument NODE, SERVER or DAEMON; the ID is 0 without one */
    struct fiber *f;           /* the command's thread, for the functions of src/admin; NULL until it is connected */
    struct env *env;           /* that of `f` */
    struct tool_members members;
    struct storage_query query; /* NEEDS_MAP */
    struct leader_reply reply;  /* the last reply to context_ask(), and its decoded form */
    struct wire_arena arena;
};

struct subcommand {
    /* The words after the family's name. A word such as --all selects the row when that option is given. "" is a family's only row. */
    const char *words;
    /*
     * The arguments, such as "DIR [NAME] FILE...", from which their number follows. Alternatives in lower case, such as on|off, are
     * enforced. NODE, SERVER and DAEMON accept every name of a storage node, a metadata server, or either (daemon_name.c).
     */
    const char *args;
    const char *brief;     /* a line for the family's help; NULL for a family's only row */
    const char *options;   /* the names of the family's options that it obeys, separated by spaces, or "*" for all but --servers */
    const char *tolerates; /* options that a release accepted, and that have no effect here but cannot mislead; also config and key */
    int (*check)(struct context *c); /* optional: validates the command line before anything is contacted */
    int (*run)(struct context *c);   /* Both return an exit status. */
    enum needs needs;
    unsigned op;  /* tells rows with the same functions apart */
    bool changes; /* It can change the cluster, a mount or a file. */
    bool on_server; /* It starts or stops servers, or opens a database, so a build for clients refuses it. */
    bool probes;  /* It must not spend time on looking for servers that have moved. */
};

struct family {
    const char *name;
    const char *brief;    /* a line for `tercet --help` */
    const char *summary;  /* the paragraph before the list of subcommands */
    const char *notes;    /* the paragraph after it, or NULL */
    const char *examples; /* command lines, one per line, each with an optional "# comment" */
    const char *synonyms; /* other spellings of subcommands and of arguments in lower case, such as "delete=remove" */
    const char *by_default;           /* the subcommand that runs if none is given, or NULL */
    const struct cli_option *options; /* They store their values in static variables. The list ends with {0}, and may be NULL. */
    const struct subcommand *commands;   /* ends with {0} */
};

/* A group of families in the help. Both lists end with NULL. */
struct chapter {
    const char *heading;
    const struct family *const *families;
};
extern const struct chapter chapters[];

/* The list of subcommands of a family that has none. */
#define ONE_ROW(...) ((const struct subcommand[]){{.words = "", __VA_ARGS__}, {0}})
#define OPTION_DRY_RUN(flag_) {.name = "dry-run", .text = "show what would be done without changing anything", .flag = (flag_)}
#define OPTION_SURVIVE(number_) \
    {.name = "survive", .value = "N", .text = "accept that data will survive the loss of only N machines", .number = (number_), .max = 6}

/* ---- dispatch.c ---- */

int command_dispatch(int argc, char **argv);
/* Warns about something on the command line that has no effect, unless the warning would end up in the JSON document. */
void command_note_unused(const struct context *c, const char *what, const char *where);

/* ---- table.c: queries of the table ---- */

/* Advances *@at to the next word of a list whose words are separated by one of @separators, and returns its length, or 0 at the end. */
size_t word_next(const char **at, size_t previous, const char *separators);
#define FOR_EACH_WORD(at, n, separators) for (size_t n = 0; ((n) = word_next(&(at), (n), (separators))) > 0;)
bool word_listed(const char *list, const char *word);
/* The family number @i in the order of the help, or NULL after the last. */
const struct family *family_at(size_t i);
const struct family *family_named(const char *name);
/* Finds the family whose name is the first word from argv[@from] on. Returns the index of that word, even if *@ret is NULL, or argc. */
int family_find(int argc, char **argv, int from, const struct family **ret);
/* The index of the first word from argv[@from] on that is neither an option of @f nor the value of one, or argc. */
int family_next_word(const struct family *f, int argc, char **argv, int from);
/* The family's own options, followed by --json and --servers, which store their values in @c unless it is NULL. */
void family_options(const struct family *f, struct context *c, struct cli_option ret[CLI_OPTIONS_MAX]);
/* The subcommands that obey @option, separated by commas. The caller frees the list. */
char *family_obeying(const struct family *f, const char *option);
/* The table's spelling of @word. */
const char *family_word(const struct family *f, const char *word);
/* The highest level that any of its subcommands needs. */
enum needs family_needs(const struct family *f);
bool command_has_word(const struct subcommand *k);
bool command_is(const struct subcommand *k, const char *word);
bool command_obeys(const struct subcommand *k, const char *option);
/* Whether it accepts the common @option, which is "config" or "key", without using it. */
bool command_ignores(const struct subcommand *k, const char *option);
/* Whether the last argument may be a path that selects the cluster. */
bool command_takes_path(const struct subcommand *k);
/* For example, "tercet node drain NODE [PATH]". The caller frees it. */
char *command_usage(const struct family *f, const struct subcommand *k);

/* ---- arguments.c ---- */

/* Checks the arguments against the row, and fills in c->daemon and cli->cluster_path. Returns 0 or CLI_USAGE. */
int arguments_read(struct context *c, const struct family *f);

/* ---- daemon_name.c ---- */

enum daemon_kind { DAEMON_ANY, DAEMON_STORAGE, DAEMON_META };
/* Reads storage.1, node.1, meta.1 or member.1, and also a bare number unless @kind is DAEMON_ANY. Returns false for anything else. */
bool daemon_name_parse(const char *text, enum daemon_kind kind, struct daemon_name *ret);
/* The same, but it returns 0, or CLI_USAGE after printing the reason. */
TC_MUST_CHECK int daemon_name_read(const struct cli *cli, const char *text, enum daemon_kind kind, struct daemon_name *ret);
/* Joins each name of two words among the arguments, such as `node 1`, into one. *@ret_last is set if there is any. */
void daemon_names_join(struct cli *cli, struct daemon_name *ret_last);

/* ---- context.c: each function returns 0, or an exit status after printing the reason, unless its comment says otherwise ---- */

/* Replaces the event loop, if there is one, by a new one. */
TC_MUST_CHECK int context_new_loop(struct context *c);
/* Provides what @needs describes, as far as the context lacks it. */
TC_MUST_CHECK int context_connect(struct context *c, enum needs needs);
/* Ends the connection, so that another cluster can be selected. */
void context_close(struct context *c);
/* Sends @req to the leader, and decodes its reply into @res unless that is NULL. Returns 0 or -TC_E_x, and prints nothing. */
int context_ask(struct context *c, const struct leader_request *req, void *res);
/* For a request that needs a feature level: a new leader takes a few seconds to learn the other servers' versions. */
bool level_may_rise(int status);
#define AWAIT_LEVEL .transient = level_may_rise, .transient_ms = 5000
/* The code and the explanation for an error of context_ask(). */
enum failure context_failure(int err);
const char *context_reason(int err);
/* The code for a change of the membership that has failed with @err, or 0. */
enum failure refusal_failure(int err);
/* Reports why context_ask() failed with @err, after the words @what, such as "cannot list the clients". */
int context_failed(const struct context *c, const char *what, int err);
/* Finds the leader, whose status context_leader() then returns until the next request. Returns whether there is one; prints nothing. */
bool context_search(struct context *c, const struct leader_search *search);
/* The same with the default limits, but it returns 0, or an exit status after printing the reason. */
TC_MUST_CHECK int context_find_leader(struct context *c);
const struct meta_status *context_leader(const struct context *c);

/* ---- help.c ---- */

void help_overview(void);
/* The help of @f, or only of its subcommand @word if there is one of that name. */
void help_family(const struct family *f, const char *word);
/* Prints the table as JSON, for the generator of the manual page and for tests. */
void help_table(void);
/* Prints what can follow the @n @words on a command line, one per line with a tab and a description. FILE stands for file names. */
void help_complete(char **words, int n);
