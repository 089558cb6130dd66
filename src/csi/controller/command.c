/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the `tercet` command, and turns its failures into gRPC codes (see command.h). */
#include "csi/controller/command.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

/* A command that has crashed may have left no document. */
static json_t *document_in(int output)
{
    return lseek(output, 0, SEEK_SET) == 0 ? json_loadfd(output, 0, NULL) : NULL;
}

/* Releases @doc. */
static enum failure failure_in(json_t *doc)
{
    enum failure failure = failure_named(json_string_value(json_object_get(doc, "code")));

    json_decref(doc);
    return failure;
}

static enum grpc_code code_of(int output)
{
    switch (failure_in(document_in(output))) {
    case FAIL_LIMIT:
    case FAIL_QUOTA:
    case FAIL_NO_SPACE:
        return GRPC_RESOURCE_EXHAUSTED;
    case FAIL_AGAIN:
        return GRPC_ABORTED;
    case FAIL_NO_LEADER:
    case FAIL_UNREACHABLE:
        return GRPC_UNAVAILABLE;
    case FAIL_KEY:
    case FAIL_OWN_KEYS:
        return GRPC_FAILED_PRECONDITION;
    default:
        return GRPC_INTERNAL;
    }
}

static TC_NORETURN void execute(int output, int errors, const char *const argv[])
{
    int null = open("/dev/null", O_RDONLY | O_CLOEXEC);

    if (null >= 0 && dup2(null, STDIN_FILENO) >= 0 && dup2(output, STDOUT_FILENO) >= 0 && dup2(errors, STDERR_FILENO) >= 0)
        (void)execvp(argv[0], (char *const *)argv);
    (void)dprintf(errors, "cannot run %s: %s", argv[0], strerror(errno));
    _exit(1);
}

static int run_into(struct call *call, int output, int errors, const char *const argv[])
{
    pid_t pid = output < 0 || errors < 0 ? -1 : call_fork();
    char message[1024];
    int status = -1;
    ssize_t length;

    if (pid < 0)
        return call_fail(call, GRPC_INTERNAL, "cannot run %s: %s", argv[0], strerror(errno));
    if (pid == 0)
        execute(output, errors, argv);
    if (waitpid(pid, &status, 0) == pid && status == 0)
        return 0;
    length = pread(errors, message, sizeof message, 0);
    while (length > 0 && message[length - 1] == '\n')
        length--;
    if (length <= 0)
        return call_fail(call, code_of(output), "%s %s ended unexpectedly with wait status %d", argv[0], argv[1], status);
    return call_fail(call, code_of(output), "%.*s", (int)length, message);
}

/* The command writes to files in memory, which unlike pipes never block it, however much it prints. */
int command_query(struct call *call, const char *const argv[], json_t **ret)
{
    int output = memfd_create("output", MFD_CLOEXEC), errors = memfd_create("errors", MFD_CLOEXEC);
    int r = run_into(call, output, errors, argv);

    *ret = document_in(output);
    if (output >= 0)
        (void)close(output);
    if (errors >= 0)
        (void)close(errors);
    return r;
}

int command_run(struct call *call, const char *const argv[], enum failure *out)
{
    json_t *doc;
    const int r = command_query(call, argv, &doc);
    const enum failure failure = failure_in(doc);

    if (r < 0 && out)
        *out = failure;
    return r;
}
