package main

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"runtime/debug"

	"github.com/effectd/effectd/events"
)

// verifiedInCache returns the user's cache directory for a ledger, or "" if there is none. A
// directory next to the head's file would be unsafe, because the audited owner could have supplied
// both.
func verifiedInCache(e *env, ledger events.LedgerID) string {
	cache, err := e.cacheDir()
	dir := filepath.Join(cache, "effectd", "verified-"+url.PathEscape(string(ledger)))
	if err == nil {
		err = os.MkdirAll(dir, 0o700)
	}
	if err != nil {
		_, _ = fmt.Fprintf(e.err, "The whole log is checked, because there is no cache directory: %v. Use --verified DIR to keep what was verified.\n", err)
		return ""
	}
	_, _ = fmt.Fprintf(e.err, "What was verified is kept in %s.\n", dir)
	return dir
}

// thisProgram identifies this build of effectd.
func thisProgram() string {
	info, _ := debug.ReadBuildInfo()
	return buildOf(info).String()
}
