package site

import "golang.org/x/sys/unix"

// bootClock is the monotonic clock that keeps running while the machine is asleep.
const bootClock = unix.CLOCK_BOOTTIME
