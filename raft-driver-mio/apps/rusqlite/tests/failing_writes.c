/* Preloaded into a node. While the file `errno` exists in its directory, writes to its WAL fail with the number in that file, and each
   failure creates the file `failed`. While the file `busy` exists, an import gets descriptors only for reading. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

ssize_t pwrite64(int fd, const void *data, size_t size, off64_t offset) {
    char link[64], path[4096] = {0}, number[16] = {0};
    int before = errno, file = open("errno", O_RDONLY), error = 0;
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (file >= 0 && readlink(link, path, sizeof path - 1) > 0 && strstr(path, ".sqlite-wal") && read(file, number, sizeof number - 1) > 0)
        sscanf(number, "%d", &error);
    if (file >= 0)
        close(file);
    if (error) {
        close(creat("failed", 0600));
        errno = error;
        return -1;
    }
    errno = before;
    return pwritev64(fd, &(struct iovec){(void *)data, size}, 1, offset);
}

int open64(const char *path, int flags, ...) {
    int before = errno, mode = 0;
    if (flags & O_CREAT || (flags & O_TMPFILE) == O_TMPFILE) {
        va_list rest;
        va_start(rest, flags);
        mode = va_arg(rest, int);
        va_end(rest);
    }
    int fails = (flags & O_ACCMODE) == O_RDWR && strstr(path, ".import") && access("busy", F_OK) == 0;
    errno = fails ? EMFILE : before;
    return fails ? -1 : openat(AT_FDCWD, path, flags, mode);
}
