package site

import (
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/mod/semver"
)

// SoundServerVersion is the first nats-server whose file store survives a kill during a stream's
// update, and a failed write after a compressed block.
const SoundServerVersion = "2.15.4"

// HasStoreFaults reports whether a server is older than [SoundServerVersion]. An unparsable version
// is accepted, as in [CheckServerVersion].
func HasStoreFaults(version string) bool {
	return semver.IsValid("v"+version) && semver.Compare("v"+version, "v"+SoundServerVersion) < 0
}

// CheckCompression returns [ErrServerVersion] if the connection's server can lose a compressed block.
func CheckCompression(nc *nats.Conn, how jetstream.StoreCompression) error {
	version := nc.ConnectedServerVersion()
	if how == jetstream.NoCompression || !HasStoreFaults(version) {
		return nil
	}
	return fmt.Errorf("%w for \"compression: s2\": with version %s, one failed write can make a block of the log unreadable; "+
		"upgrade every server to %s or later, or set \"compression: none\" in effectd.yaml", ErrServerVersion, version, SoundServerVersion)
}
