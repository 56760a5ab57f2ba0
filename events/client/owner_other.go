//go:build !unix

package client

import "os"

// hasTrustedOwner trusts every file, because this system has no user IDs to compare.
func hasTrustedOwner(os.FileInfo) bool { return true }
