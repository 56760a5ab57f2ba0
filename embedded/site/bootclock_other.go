//go:build !linux

package site

import "golang.org/x/sys/unix"

// bootClock is the monotonic clock that keeps running while the machine is asleep. On macOS,
// CLOCK_MONOTONIC does.
const bootClock = unix.CLOCK_MONOTONIC
