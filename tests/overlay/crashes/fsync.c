// A preloaded library that hands each fsync to the test (disk.rs): it sends the file's path in /proc to the socket
// $CRASH_DISK, and waits for a byte. A socket that closes without one means that the power is off.
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

int fsync(int fd) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    strncpy(address.sun_path, getenv("CRASH_DISK"), sizeof address.sun_path - 1);
    int disk = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    ssize_t received = 0;
    char answer;
    if (connect(disk, (struct sockaddr *)&address, sizeof address) == 0 && dprintf(disk, "/proc/%d/fd/%d\n", getpid(), fd) > 0) {
        do received = read(disk, &answer, 1);
        while (received < 0 && errno == EINTR);
    }
    if (received != 1) raise(SIGKILL);
    return close(disk);
}

int fdatasync(int fd) { return fsync(fd); }
