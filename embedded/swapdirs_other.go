//go:build !linux

package embedded

import "errors"

func swapDirs(string, string) error { return errors.ErrUnsupported }
