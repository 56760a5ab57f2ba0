//go:build !linux

package cli

func adviseHugePages(int64) {}

func suspendHugePages(bool) {}
