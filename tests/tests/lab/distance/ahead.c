/* Preloaded into a process, sets its wall clock five minutes ahead. libfaketime conflicts with fed-node's allocator. */
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && clock == CLOCK_REALTIME)
        time->tv_sec += 300;
    return result;
}
