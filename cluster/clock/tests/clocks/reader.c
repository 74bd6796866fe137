// Reads clocks in three threads while signals interrupt them.
//
// For each line on stdin, prints the wall clock from clock_gettime, gettimeofday and time, then the monotonic clock,
// then the number of errors. An error is a monotonic clock that went backwards or a sleep that returned early. All
// times are in nanoseconds.
//
// With -DRAW, it makes the system calls directly. With -DSTALE, it keeps addresses of the clock functions on its stack.
#define _GNU_SOURCE
#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/auxv.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static _Atomic long long last;
static _Atomic int errors;

static long long read_clock(clockid_t clock) {
    struct timespec now;
#ifdef RAW
    syscall(SYS_clock_gettime, clock, &now);
#else
    clock_gettime(clock, &now);
#endif
    return now.tv_sec * 1000000000LL + now.tv_nsec;
}

static void check_order(void) {
    long long before = atomic_load(&last);
    long long now = read_clock(CLOCK_MONOTONIC);
    if (now < before) errors++;
    while (now > before && !atomic_compare_exchange_weak(&last, &before, now)) {}
}

static void on_signal(int signal) {
    (void)signal;
    check_order();
}

static void *read_all_the_time(void *none) {
    sigset_t alarms;
    sigemptyset(&alarms);
    sigaddset(&alarms, SIGALRM);
    // Leave the signals to the main thread, because they would interrupt these sleeps.
    pthread_sigmask(SIG_BLOCK, &alarms, 0);
    for (;;) {
        for (int i = 0; i < 20; i++) check_order();
        struct timespec pause = {0, 100000};
        if (nanosleep(&pause, 0)) errors++;
    }
    return none;
}

int main(void) {
#ifdef STALE
    volatile unsigned long addresses[2048];
    for (int i = 0; i < 2048; i++) addresses[i] = getauxval(AT_SYSINFO_EHDR) + 4 * i;
#endif
    struct sigaction action = {.sa_handler = on_signal, .sa_flags = SA_RESTART};
    sigaction(SIGALRM, &action, 0);
    pthread_t thread;
    for (int i = 0; i < 3; i++) pthread_create(&thread, 0, read_all_the_time, 0);
    struct itimerval often = {{0, 1000}, {0, 1000}};
    setitimer(ITIMER_REAL, &often, 0);
    char line[16];
    while (fgets(line, sizeof line, stdin)) {
        struct timeval day = {0, 0};
        time_t seconds = 0;
#ifndef RAW
        gettimeofday(&day, 0);
        time(&seconds);
#endif
        printf("%lld %lld %lld %lld %d\n", read_clock(CLOCK_REALTIME),
               day.tv_sec * 1000000000LL + day.tv_usec * 1000LL, seconds * 1000000000LL,
               read_clock(CLOCK_MONOTONIC), errors);
        fflush(stdout);
    }
}
