// Preloaded, this library gives Linux two rules of macOS.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

// A socket has no credentials of a peer that has closed it.
int getsockopt(int fd, int level, int option, void *value, socklen_t *len) {
    struct pollfd peer = {.fd = fd};
    if (level == SOL_SOCKET && option == SO_PEERCRED && poll(&peer, 1, 0) == 1 && peer.revents & POLLHUP) {
        errno = ENOTCONN;
        return -1;
    }
    return ((__typeof__(getsockopt) *)dlsym(RTLD_NEXT, "getsockopt"))(fd, level, option, value, len);
}

// The directory `share` refuses the sync of Rust's standard library, as an SMB share refuses F_FULLFSYNC.
// The system call itself, which stands for the plain fsync of macOS, still works.
int fsync(int fd) {
    char link[64];
    char path[4096] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/share")) {
        errno = ENOTSUP;
        return -1;
    }
    return syscall(SYS_fsync, fd);
}

int fdatasync(int fd) { return fsync(fd); }
