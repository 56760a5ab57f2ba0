//go:build !linux

package procgroup

// Tie does nothing, because only Linux lets a pipe send SIGKILL.
func Tie(int) (end func()) { return func() {} }
