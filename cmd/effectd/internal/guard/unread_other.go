//go:build !linux

package guard

// CountUnread returns 0, because it is implemented only for Linux.
func CountUnread(int) int { return 0 }
