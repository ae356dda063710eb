// Preloaded into `sluice` by other_user.rs when the tests do not run as root: kill(2) fails with EPERM for processes
// that have SLUICE_TEST_OTHER_USER in their environment, as it does for processes of another user.

#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int is_other_user(pid_t pid) {
    char path[64];
    snprintf(path, sizeof path, "/proc/%d/environ", pid);
    FILE *file = fopen(path, "re");
    if (!file) {
        return 0;
    }
    char *variable = NULL;
    size_t size = 0;
    int found = 0;
    while (!found && getdelim(&variable, &size, '\0', file) > 0) {
        found = strcmp(variable, "SLUICE_TEST_OTHER_USER=1") == 0;
    }
    free(variable);
    fclose(file);
    return found;
}

int kill(pid_t pid, int signal) {
    if (is_other_user(pid)) {
        errno = EPERM;
        return -1;
    }
    return syscall(SYS_kill, pid, signal);
}
