//go:build !linux

package spool

import "github.com/cockroachdb/pebble/v2/vfs"

func disableCopyOnWrite(vfs.File) {}
