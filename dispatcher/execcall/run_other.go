//go:build !linux

package execcall

import "errors"

var errUnsupportedOS = errors.New("running programs is supported only on Linux")

// start always fails, because this platform cannot execute a file through an open file descriptor.
func start(runSpec) (run, error) { return nil, errUnsupportedOS }

// EndLeft does nothing, because running programs is not supported on this platform.
func EndLeft(string) {}

// Holder always returns an error, because running programs is not supported on this platform.
func Holder() (string, error) { return "", errUnsupportedOS }
