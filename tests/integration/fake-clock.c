/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An LD_PRELOAD library that shifts the wall clock by $FAKE_CLOCK seconds, which may be negative. If $FAKE_UPTIME names a file, the
 * monotonic clocks are ahead by one second for each of its bytes, so a test can skip a timeout by extending it. If $FAKE_NTP names a file,
 * the kernel's clock counts as synchronized exactly while that exists.
 */
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/timex.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t id, struct timespec *ts)
{
    const char *by = getenv("FAKE_CLOCK"), *skipped = getenv("FAKE_UPTIME");
    int r = (int)syscall(SYS_clock_gettime, id, ts);
    struct stat st;

    if (r == 0 && by && (id == CLOCK_REALTIME || id == CLOCK_REALTIME_COARSE))
        ts->tv_sec += atol(by);
    if (r == 0 && skipped && (id == CLOCK_MONOTONIC || id == CLOCK_MONOTONIC_COARSE || id == CLOCK_BOOTTIME) && stat(skipped, &st) == 0)
        ts->tv_sec += st.st_size;
    return r;
}

int adjtimex(struct timex *t)
{
    const char *flag = getenv("FAKE_NTP");
    int r = clock_adjtime(CLOCK_REALTIME, t);

    if (!flag)
        return r;
    t->maxerror = access(flag, F_OK) == 0 ? 1000 : 16000000;
    return TIME_OK;
}
