package serverpool

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/natsconn"
	"github.com/effectd/effectd/events/wire"
)

var (
	errNoLeader = errors.New("the log's stream has no leader")
	errNoQuorum = errors.New("the leader of the log's stream does not hear from a quorum")
)

// probeLog returns nil if the connection's server reaches the log (invariant S3). It also returns
// the other servers whose replicas are silent.
func (p *Pool) probeLog(ctx context.Context, conn *nats.Conn) (silent []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, p.cfg.timers.reply)
	defer cancel()
	js, err := natsconn.JetStream(conn, p.cfg.Domain)
	if err != nil {
		return nil, err
	}
	stream, err := js.Stream(ctx, wire.LogStream)
	if err != nil {
		return nil, err
	}
	cluster := stream.CachedInfo().Cluster
	if cluster == nil {
		return nil, nil
	}
	if cluster.Leader == "" {
		return nil, errNoLeader
	}
	for _, peer := range cluster.Replicas {
		if p.isSilent(peer) {
			silent = append(silent, peer.Name)
		}
	}
	if 2*len(silent) >= 1+len(cluster.Replicas) {
		return nil, errNoQuorum
	}
	own := conn.ConnectedServerName()
	return slices.DeleteFunc(silent, func(name string) bool { return name == own }), nil
}

// isSilent also covers a replica from which the leader has never heard, whose Active is zero.
func (p *Pool) isSilent(peer *jetstream.PeerInfo) bool {
	return peer.Active >= p.cfg.timers.silence || peer.Active == 0 && !peer.Current
}

// Reaches reports whether messages of a companion arrive at the ledger connection.
func (p *Pool) Reaches(ctx context.Context, companion *nats.Conn) bool {
	ledger := p.ledger.conn
	if id := companion.ConnectedServerId(); id == "" || id == ledger.ConnectedServerId() {
		return id != ""
	}
	sub, err := ledger.SubscribeSync(cmp.Or(p.cfg.ProbeInbox, nats.InboxPrefix) + rand.Text())
	if err != nil {
		return false
	}
	defer func() { _ = sub.Unsubscribe() }() // fails only if the connection is closed
	// The other server learns of the subscription with a delay, so the first messages may be dropped.
	const tries = 10
	for range tries {
		if companion.Publish(sub.Subject, nil) != nil {
			return false
		}
		waiting, cancel := context.WithTimeout(ctx, p.cfg.timers.reply/tries)
		_, err := sub.NextMsgWithContext(waiting)
		cancel()
		if err == nil {
			return true
		}
	}
	return false
}
