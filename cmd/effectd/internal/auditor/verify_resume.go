package auditor

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"runtime/debug"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
)

// ensureResumeCacheDir returns the directory in the user's cache where the progress of verifying a
// ledger is saved, or "" if the cache is unavailable.
//
// It would be unsafe to save the progress next to the signed head, because the owner of the ledger
// being audited could then supply a forged progress file along with the head.
func ensureResumeCacheDir(e *cli.Env, ledger events.LedgerID) string {
	cache, err := e.CacheDir()
	dir := filepath.Join(cache, "effectd", "verified-"+url.PathEscape(string(ledger)))
	if err == nil {
		err = os.MkdirAll(dir, 0o700)
	}
	if err != nil {
		_, _ = fmt.Fprintf(e.Err, "Checking the whole log, because the cache directory is unavailable: %v. Use --verified "+
			"DIR to save progress.\n", err)
		return ""
	}
	_, _ = fmt.Fprintf(e.Err, "Saving verification progress in %s.\n", dir)
	return dir
}

// describeCurrentBuild returns a string that identifies this build of effectd.
func describeCurrentBuild() string {
	info, _ := debug.ReadBuildInfo()
	return cli.NewBuildInfo(info).String()
}
