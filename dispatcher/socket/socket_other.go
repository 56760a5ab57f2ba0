//go:build !linux && !darwin

package socket

import "time"

func setUserTimeout(int, time.Duration) {}

func countUnacknowledged(int) int { return 0 }
