package workstation

import (
	"os"
	"slices"
	"strings"
)

// ConcernsRootKey reports whether a variable, as NAME=VALUE, gives a node its root key, or says that it
// needs none.
func ConcernsRootKey(variable string) bool {
	return strings.HasPrefix(variable, "EFFECTD_ROOT_KEY") || strings.HasPrefix(variable, "EFFECTD_BACKUP_KEYS=")
}

// Environ returns this process's environment for another program than a node.
func Environ() []string { return slices.DeleteFunc(os.Environ(), ConcernsRootKey) }
