/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the `tercet` command, and turns its failures into gRPC codes (see command.h). */
#include "csi/controller/command.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

/* The command has one exit status for all failures. Its package has the same version as this one, so its wording is known. */
static enum grpc_code code_of(const char *message)
{
    static const struct {
        const char *words;
        enum grpc_code code;
    } reasons[] = {
        {"the maximum of", GRPC_RESOURCE_EXHAUSTED},
        {"its limit of", GRPC_RESOURCE_EXHAUSTED},
        {"reached the limit", GRPC_RESOURCE_EXHAUSTED},
        {"a limit has been reached", GRPC_RESOURCE_EXHAUSTED},
        {"exceed a quota", GRPC_RESOURCE_EXHAUSTED},
        {"space left", GRPC_RESOURCE_EXHAUSTED},
        {"try again", GRPC_ABORTED},
        {"was aborted", GRPC_ABORTED},
        {"metadata leader", GRPC_UNAVAILABLE},
        {"admin key", GRPC_FAILED_PRECONDITION},
        {"own keys", GRPC_FAILED_PRECONDITION},
    };

    for (size_t i = 0; i < ARRAY_SIZE(reasons); i++) {
        if (strstr(message, reasons[i].words))
            return reasons[i].code;
    }
    return GRPC_INTERNAL;
}

static TC_NORETURN void execute(int errors, const char *const argv[])
{
    int null = open("/dev/null", O_RDWR | O_CLOEXEC);

    if (null >= 0 && dup2(null, STDIN_FILENO) >= 0 && dup2(null, STDOUT_FILENO) >= 0 && dup2(errors, STDERR_FILENO) >= 0)
        (void)execvp(argv[0], (char *const *)argv);
    (void)dprintf(errors, "cannot run %s: %s", argv[0], strerror(errno));
    _exit(1);
}

int command_run(struct call *call, const char *const argv[])
{
    char message[1024], discarded[1024];
    int errors[2], status = -1;
    size_t length = 0;
    ssize_t n = 1;
    pid_t pid = pipe2(errors, O_CLOEXEC) < 0 ? -1 : call_fork();

    if (pid < 0)
        return call_fail(call, GRPC_INTERNAL, "cannot run %s: %s", argv[0], strerror(errno));
    if (pid == 0)
        execute(errors[1], argv);
    (void)close(errors[1]);
    while (length < sizeof message - 1 && (n = read(errors[0], message + length, sizeof message - 1 - length)) > 0)
        length += (size_t)n;
    while (n > 0)
        n = read(errors[0], discarded, sizeof discarded);
    (void)close(errors[0]);
    if (waitpid(pid, &status, 0) == pid && status == 0)
        return 0;
    while (length && message[length - 1] == '\n')
        length--;
    message[length] = '\0';
    if (!length)
        return call_fail(call, GRPC_INTERNAL, "%s %s ended unexpectedly with wait status %d", argv[0], argv[1], status);
    return call_fail(call, code_of(message), "%s", message);
}
