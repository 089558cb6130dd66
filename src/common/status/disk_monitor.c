/* SPDX-License-Identifier: Apache-2.0 */
/* Implements disk_monitor.h. The job owns everything but `published`, which only the loop uses. */
#include "common/status/disk_monitor.h"

#include <libgen.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/json_any.h"
#include "common/config/config_text.h"
#include "common/host/mountinfo.h"
#include "common/host/subprocess.h"

#define CHECK_NS (60 * NS_PER_S)
#define ASK_EVERY_CHECKS 60u
#define SAVED_MAX_AGE_S 10800 /* The service has missed two runs. */
#define SMARTCTL_MS 60000u
#define NVME_TEMPERATURE 0x02u /* among the critical warnings, any of which makes smartctl say that the disk has not passed */

struct watched_disk {
    struct node_disk disk;
    unsigned ask_at; /* the number of the check that runs smartctl next */
};

struct disk_monitor {
    struct env *env;
    const char *data, *fast;
    struct env_timer timer;
    struct env_queue jobs;
    struct env_job job;
    unsigned checks;
    pid_t stuck; /* a smartctl that was killed and has not ended; no other is started meanwhile */
    struct watched_disk *disks;
    size_t n, next; /* the disks, and the one to examine next */
    struct node_devices found, published;
};

void disk_read_smart(struct node_disk *disk, const char *output)
{
    json_t *doc = output ? json_loads(output, 0, NULL) : NULL;
    const json_t *status = json_object_get(doc, "smart_status"), *passed = json_object_get(status, "passed");
    const bool only_temperature = json_u64(json_object_get(status, "nvme"), "value", 0) == NVME_TEMPERATURE;
    const char *model = json_text(doc, "model_name", json_text(doc, "scsi_model_name", NULL));
    struct node_disk before = *disk;

    if (model)
        device_text_take(disk->model, sizeof disk->model, wire_str_of(model));
    device_text_take(disk->serial, sizeof disk->serial, wire_str_of(json_text(doc, "serial_number", before.serial)));
    if (json_is_boolean(passed))
        disk->verdict = json_is_true(passed) ? DISK_VERDICT_PASSED : only_temperature ? DISK_VERDICT_TEMPERATURE : DISK_VERDICT_FAILING;
    else if (disk->verdict != DISK_VERDICT_FAILING || strcmp(before.serial, disk->serial) != 0)
        disk->verdict = DISK_VERDICT_UNKNOWN;
    json_decref(doc);
}

/* Its exit status is a set of flags, some of which are set for any failing disk, so only the output counts. The caller frees it. */
static char *run_smartctl(struct disk_monitor *m, const char *device)
{
    const char *argv[] = {"smartctl", "--json", "--info", "--health", "--nocheck=standby", device, NULL};
    char *output = NULL, path[32];
    pid_t pid;
    int fd;

    if (m->stuck && !subprocess_ended(m->stuck, NULL))
        return NULL;
    m->stuck = 0;
    fd = memfd_create("smartctl", MFD_CLOEXEC);
    if (fd < 0)
        return NULL;
    if (subprocess_start(argv, -1, fd, -1, &pid) == 0) {
        m->stuck = subprocess_wait(pid, SMARTCTL_MS) < 0 ? pid : 0;
        snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
        output = config_text_read(path);
    }
    (void)close(fd);
    return output;
}

static void examine(struct disk_monitor *m, struct watched_disk *w)
{
    char *saved = tc_asprintf(SMART_SAVED_DIR "/%s.json", strrchr(w->disk.device, '/') + 1), *output = NULL;
    struct stat st;

    if (stat(saved, &st) == 0 && time(NULL) - st.st_mtime < SAVED_MAX_AGE_S) {
        output = config_text_read(saved);
        disk_read_smart(&w->disk, output);
    } else if (m->checks >= w->ask_at) {
        w->ask_at = m->checks + ASK_EVERY_CHECKS;
        output = run_smartctl(m, w->disk.device);
        disk_read_smart(&w->disk, output);
    }
    free(output);
    free(saved);
}

static struct watched_disk *find(struct watched_disk *disks, size_t n, const char *device)
{
    for (size_t i = 0; i < n; i++) {
        if (strcmp(disks[i].disk.device, device) == 0)
            return &disks[i];
    }
    return NULL;
}

enum disk_kind disk_kind_of_stack(const char *sysfs, const struct block_stack *stack)
{
    size_t rotating = 0, solid = 0;

    for (size_t i = 0; i < stack->n_disks; i++) {
        char *path = tc_asprintf("%s/class/block%s/queue/rotational", sysfs, strrchr(stack->disks[i], '/'));
        FILE *f = fopen(path, "re");
        const int digit = f ? fgetc(f) : EOF;

        rotating += digit == '1';
        solid += digit == '0';
        if (f)
            (void)fclose(f);
        free(path);
    }
    if (rotating)
        return DISK_HDD;
    return solid && solid == stack->n_disks ? DISK_SSD : DISK_ANY;
}

enum disk_kind disk_kind_detect(const char *dir)
{
    char *copy = tc_strdup(dir);
    struct block_stack stack = block_stack_of_dir(access(dir, F_OK) == 0 ? dir : dirname(copy));
    const enum disk_kind kind = disk_kind_of_stack("/sys", &stack);

    block_stack_fini(&stack);
    free(copy);
    return kind;
}

/* Names the device of @dir, and appends its disks to those of @m, with what @old knows about them. */
static void discover_dir(struct disk_monitor *m, const char *dir, bool fast, struct watched_disk *old, size_t n_old)
{
    struct block_stack stack = block_stack_of_dir(dir);

    device_text_take(fast ? m->found.fast_device : m->found.device, DEVICE_PATH_SIZE, wire_str_of(stack.device ? stack.device : ""));
    for (size_t i = 0; i < stack.n_disks; i++) {
        struct watched_disk w = {0};
        const struct watched_disk *known;

        device_text_take(w.disk.device, sizeof w.disk.device, wire_str_of(stack.disks[i]));
        if (find(m->disks, m->n, w.disk.device))
            continue;
        known = find(old, n_old, w.disk.device);
        w = known ? *known : w;
        w.disk.fast = fast;
        m->disks = tc_realloc(m->disks, (m->n + 1) * sizeof *m->disks);
        m->disks[m->n++] = w;
    }
    block_stack_fini(&stack);
}

/* An array may gain and lose disks while it is mounted. */
static void discover(struct disk_monitor *m)
{
    struct watched_disk *old = TAKE(m->disks);
    size_t n_old = m->n;

    m->n = m->next = 0;
    m->checks++;
    discover_dir(m, m->data, false, old, n_old);
    if (m->fast)
        discover_dir(m, m->fast, true, old, n_old);
    free(old);
}

/* Each job takes one step, so that a slow disk does not hold back what is already known. */
static void run(struct env_job *j)
{
    struct disk_monitor *m = container_of(j, struct disk_monitor, job);

    if (m->next < m->n)
        examine(m, &m->disks[m->next++]);
    else
        discover(m);
}

static void done(struct env_job *j)
{
    static const enum disk_verdict worst_first[] = {DISK_VERDICT_FAILING, DISK_VERDICT_TEMPERATURE, DISK_VERDICT_UNKNOWN,
                                                    DISK_VERDICT_PASSED};
    struct disk_monitor *m = container_of(j, struct disk_monitor, job);
    struct node_devices *d = &m->published;

    *d = m->found;
    for (size_t k = 0; k < ARRAY_SIZE(worst_first); k++) {
        for (size_t i = 0; i < m->n && d->n_disks < DEVICE_DISKS_MAX; i++) {
            if (m->disks[i].disk.verdict == worst_first[k])
                d->disks[d->n_disks++] = m->disks[i].disk;
        }
    }
    env_timer_set(m->env, &m->timer, env_now(m->env) + (m->next < m->n ? 0 : CHECK_NS));
}

static void on_timer(struct env_timer *t)
{
    struct disk_monitor *m = container_of(t, struct disk_monitor, timer);

    env_job_submit(m->env, &m->jobs, &m->job);
}

const struct node_devices *disk_monitor_start(struct env *env, const char *data, const char *fast)
{
    struct disk_monitor *m = tc_calloc(1, sizeof *m);

    *m = (struct disk_monitor){.env = env, .data = data, .fast = fast, .timer.fn = on_timer, .job = {.run = run, .done = done}};
    env_queue_init(env, &m->jobs, false);
    m->jobs.apart = true;
    env_timer_set(env, &m->timer, env_now(env));
    return &m->published;
}
