//go:build !linux

package home

// birthTime returns 0, because file creation times are only read on Linux.
func birthTime(string) int64 { return 0 }
