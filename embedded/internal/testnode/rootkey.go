package testnode

import "os"

// A test's node may write a backup without a root key, unless the test sets the variable itself.
func init() { _ = os.Setenv("EFFECTD_BACKUP_KEYS", "false") }
