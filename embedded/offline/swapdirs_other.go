//go:build !linux

package offline

import "errors"

func swapDirs(string, string) error { return errors.ErrUnsupported }
