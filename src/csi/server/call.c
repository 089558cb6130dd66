/* SPDX-License-Identifier: Apache-2.0 */
/* Records the answer of a handler. */
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "csi/server/call_internal.h"

struct driver driver;

struct call *call_new(void)
{
    struct call *call = mmap(NULL, sizeof *call, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);

    return call == MAP_FAILED ? NULL : call;
}

void call_free(struct call *call)
{
    if (call)
        (void)munmap(call, sizeof *call);
}

int call_reply(struct call *call, const ProtobufCMessage *response)
{
    if (protobuf_c_message_get_packed_size(response) > GRPC_MESSAGE_MAX)
        return call_fail(call, GRPC_RESOURCE_EXHAUSTED, "the response is larger than the limit of 1 MiB; ask for fewer entries");
    call->response_len = protobuf_c_message_pack(response, call->response);
    call->code = GRPC_OK;
    call->answered = true;
    return 0;
}

int call_fail(struct call *call, enum grpc_code code, const char *fmt, ...)
{
    char error[sizeof call->error];
    va_list ap;

    ASSERT(code != GRPC_OK);
    va_start(ap, fmt);
    (void)vsnprintf(error, sizeof error, fmt, ap);
    va_end(ap);
    strcpy(call->error, error);
    call->code = code;
    call->answered = true;
    return -1;
}

const char *call_error(const struct call *call)
{
    return call->error;
}

enum grpc_code call_code(const struct call *call)
{
    return call->code;
}

void call_wake_background(struct call *call)
{
    call->wakes_background = true;
}

void call_set_routine(struct call *call)
{
    call->is_routine = true;
}

pid_t call_fork(void)
{
    pid_t parent = getpid(), pid = fork();

    if (pid == 0 && (prctl(PR_SET_PDEATHSIG, SIGKILL) < 0 || getppid() != parent))
        _exit(EXIT_FAILURE);
    return pid;
}
