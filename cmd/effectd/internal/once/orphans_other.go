//go:build !linux

package once

func adoptOrphans() bool { return false }
