//go:build !linux

package execcall

import "errors"

var errUnsupportedOS = errors.New("running programs is supported only on Linux")

// start always fails, because this system cannot execute an open file independently of its path.
func start(runSpec) (run, error) { return nil, errUnsupportedOS }

// EndLeft does nothing on this system, which runs no programs.
func EndLeft(string) {}

// Holder always fails on this system, which runs no programs.
func Holder() (string, error) { return "", errUnsupportedOS }
