/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An LD_PRELOAD library that replaces the name server. getaddrinfo() resolves only the names in the file $HOSTS, whose lines have the form
 * "NAME ADDRESS...", and sends no query. If the address is "?", the call blocks until the file changes, like a name server that does not
 * answer.
 */
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* Copies the space-separated addresses of @name to @ret, and returns whether the name is listed. */
static int find(const char *name, char *ret, size_t size)
{
    const char *path = getenv("HOSTS");
    FILE *f = path ? fopen(path, "re") : NULL;
    char line[512];
    int found = 0;

    while (f && !found && fgets(line, sizeof line, f)) {
        char *rest = line, *first = strsep(&rest, " \n");

        found = strcmp(first, name) == 0 && rest;
        if (found)
            snprintf(ret, size, "%s", rest);
    }
    if (f)
        (void)fclose(f);
    return found;
}

int getaddrinfo(const char *node, const char *service, const struct addrinfo *hints, struct addrinfo **ret)
{
    int (*real)(const char *, const char *, const struct addrinfo *, struct addrinfo **) =
        (int (*)(const char *, const char *, const struct addrinfo *, struct addrinfo **))dlsym(RTLD_NEXT, "getaddrinfo");
    struct addrinfo numeric = hints ? *hints : (struct addrinfo){0}, **end = ret;
    char list[512], *rest = list, *one;
    int r;

    numeric.ai_flags |= AI_NUMERICHOST;
    r = real(node, service, &numeric, ret);
    if (r == 0 || !node || (hints && (hints->ai_flags & AI_NUMERICHOST)))
        return r;
    while (find(node, list, sizeof list) && list[0] == '?')
        usleep(20000);
    if (!find(node, list, sizeof list))
        return EAI_NONAME;
    while ((one = strsep(&rest, " \n"))) {
        if (!*one)
            continue;
        r = real(one, service, &numeric, end);
        if (r)
            return r;
        while (*end)
            end = &(*end)->ai_next;
    }
    return r;
}
