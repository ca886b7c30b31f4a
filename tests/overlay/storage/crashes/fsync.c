// A preloaded library that hands each fsync to the test (disk.rs): it sends the file's path in /proc to the socket
// $CRASH_DISK, and waits for a byte. A socket that closes without one means that the power is off.
#define _GNU_SOURCE
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <unistd.h>

static int report(const char *format, int fd) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    strncpy(address.sun_path, getenv("CRASH_DISK"), sizeof address.sun_path - 1);
    int disk = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    ssize_t received = 0;
    char answer;
    if (connect(disk, (struct sockaddr *)&address, sizeof address) == 0 && dprintf(disk, format, getpid(), fd) > 0) {
        do received = read(disk, &answer, 1);
        while (received < 0 && errno == EINTR);
    }
    if (received != 1) raise(SIGKILL);
    return close(disk);
}

int fsync(int fd) { return report("/proc/%d/fd/%d\n", fd); }
int fdatasync(int fd) { return fsync(fd); }

// No program starts once the file $CRASH_CUT_FILE exists.
__attribute__((constructor)) static void end_after_cut(void) {
    const char *file = getenv("CRASH_CUT_FILE");
    if (file && access(file, F_OK) == 0) raise(SIGKILL);
}

static void on_syncfs(int signal, siginfo_t *info, void *context) {
    mcontext_t *registers = &((ucontext_t *)context)->uc_mcontext;
#ifdef __x86_64__
    registers->gregs[REG_RAX] = report("all\n", 0);
#else
    registers->regs[0] = report("all\n", 0);
#endif
}

// rustix calls syncfs without libc. With $CRASH_SYNCFS, a filter turns that system call into a signal.
__attribute__((constructor)) static void trap_syncfs(void) {
    if (!getenv("CRASH_SYNCFS")) return;
    struct sock_filter filter[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_syncfs, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_TRAP),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    sigaction(SIGSYS, &(struct sigaction){.sa_sigaction = on_syncfs, .sa_flags = SA_SIGINFO}, NULL);
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    if (prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &(struct sock_fprog){4, filter}) != 0) abort();
}
