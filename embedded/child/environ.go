package child

import (
	"os"
	"slices"
	"strings"
)

// Environ returns this process's environment without the variables that set the flags or the backup
// of `effectd serve`. They are meant for another node than one that effectd starts itself.
func Environ() []string {
	names := strings.Fields("ANCHOR API BACKUP BOOTSTRAP CONFIG CONSOLE CREDS JSON JS_DOMAIN MAINTENANCE METRICS " +
		"NATS NATS_CONTEXT NKEY TLS_CA TLS_CERT TLS_KEY VERBOSE WATCH")
	return slices.DeleteFunc(os.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		name, isOwn := strings.CutPrefix(name, "EFFECTD_")
		return isOwn && slices.Contains(names, name)
	})
}
