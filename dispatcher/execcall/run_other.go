//go:build !linux

package execcall

import "errors"

var errSystem = errors.New("running programs is supported only on Linux")

// start always fails, because this system cannot execute an open file independently of its path.
func start(order) (run, error) { return nil, errSystem }

// EndLeft does nothing on this system, which runs no programs.
func EndLeft(string) {}

// Holder always fails on this system, which runs no programs.
func Holder() (string, error) { return "", errSystem }
