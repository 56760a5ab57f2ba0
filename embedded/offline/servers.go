package offline

import (
	"context"
	"errors"
	"fmt"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/eventlog"
)

// A ServerReport is the result of [CheckServers].
type ServerReport struct {
	Limits   error // why the account's limits are too low, or nil
	Replicas []eventlog.Replica
	// Contents is true if the check read every entry from each server, and false if it only
	// compared entry counts.
	Contents bool
	// Outdated describes the known fault of the version of the server that answered, or is nil.
	Outdated error
	// Compression is why that server must not store a log with the configured compression, or nil.
	Compression error
}

// maxFullCheckBytes is the log size up to which [CheckServers] always reads every entry. It is
// small, because that downloads the log once from each server, and the nodes do it regularly anyway.
const maxFullCheckBytes = 256 << 10

// CheckServers checks the external servers in o.NATSURL, whether or not a node is running. It reads
// the entries of a large log only if `contents` is true.
func CheckServers(ctx context.Context, o site.Options, contents bool) (r ServerReport, err error) {
	o = site.WithDefaults(o)
	h, cfg, err := home.Load(o.Data, o.Config)
	if err != nil {
		return r, err
	}
	conns, err := site.DialExternal(ctx, o, cfg.TLS)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, conns.Close(ctx)) }()
	if version := conns.Ledger.ConnectedServerVersion(); site.HasStoreFaults(version) {
		r.Outdated = fmt.Errorf("the NATS server %s has version %s; before %s, a server that is killed while a stream is updated can fail to load "+
			"that stream again", conns.Ledger.ConnectedServerName(), version, site.SoundServerVersion)
	}
	r.Compression = site.CheckCompression(conns.Ledger, site.StoreCompression(cfg.Compression))
	// A node that joined without the configuration files does not know the stream sizes.
	if h.HoldsSettings(cfg) {
		if err := checkAccountLimits(ctx, conns.JS, cfg); errors.Is(err, ErrAccountLimits) {
			r.Limits = err
		}
	}
	// Do not rely on the stream's leader, because its replica may be the damaged one.
	log, err := eventlog.Salvage(ctx, conns.JS, eventlog.Config{LedgerID: h.LedgerID()})
	if err != nil {
		return r, err
	}
	status, err := log.Status(ctx)
	if err != nil {
		return r, err
	}
	r.Contents = contents || status.Bytes <= maxFullCheckBytes
	r.Replicas, err = log.CheckReplicas(ctx, eventlog.ReplicaCheck{Contents: r.Contents})
	return r, err
}
