package embedded

import (
	"math"
	"slices"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/keyring"
	"github.com/effectd/effectd/embedded/internal/listener"
	"github.com/effectd/effectd/embedded/internal/store"
	"github.com/effectd/effectd/embedded/offline"
)

// This file has the names that the command line needs from the node's internal packages.

// ErrAPIListen is wrapped by the error from [Start] if the node cannot listen on the address of the HTTP API.
var ErrAPIListen = listener.ErrAPIListen

// ReplicaRepairHint returns the hint that is shown when a server's replica of the log is damaged.
func ReplicaRepairHint() string { return store.ReplicaRepairHint }

// IsArchiveForgotten reports whether the owner of a data directory has given up archived entries with
// [offline.ForgetMark]. It returns false if the directory cannot be read.
func IsArchiveForgotten(data string) bool {
	h, err := home.Open(data, "")
	return err == nil && offline.ReadForgottenArchive(h, math.MaxUint64) > 0
}

// KeyringLacks reports whether the node of a data directory maintains a keyring, and has not stored
// the key with the given public key in it.
func KeyringLacks(h *home.Home, public string) bool {
	stored := keyring.ReadStored(h)
	return len(stored) > 0 && !slices.Contains(stored, public)
}
