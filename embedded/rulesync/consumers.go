package rulesync

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/internal/provision"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector/heads"
)

// syncConsumers creates the durable consumers through which users read streams, each of which only
// its user can reach. It also deletes the consumers of users who have been removed.
//
// Auditors get consumers for the log, the feed and the signed heads. Both operators and auditors
// get a consumer for their tenant's denials.
func (s *Syncer) syncConsumers(ctx context.Context, users []events.User) error {
	js, known := s.cfg.JetStream, s.cfg.Consumers
	defer known.Save()
	var audits, readers, denials []jetstream.ConsumerConfig // `readers` is for the log and the feed
	for _, u := range users {
		owner := map[string]string{provision.OwnerKey: u.Identity()}
		if u.Role == events.RoleAuditor {
			own := jetstream.ConsumerConfig{Durable: natsserver.AuditConsumer(u.Tenant, u.Principal), Metadata: owner}
			audits = append(audits, own)
			if u.ReadsLog() || u.LacksLogGrant() { // a later grant resumes at the same position
				readers = append(readers, own)
			}
		}
		if u.Role == events.RoleOperator || u.Role == events.RoleAuditor {
			denials = append(denials, jetstream.ConsumerConfig{Durable: natsserver.DenialConsumer(u.Tenant, u.Principal),
				FilterSubject: wire.DeniedPrefix + string(u.Tenant) + ".*", Metadata: owner})
		}
	}
	if err := setConsumers(ctx, js, known, wire.LogStream, natsserver.AuditConsumers, readers); err != nil {
		return err
	}
	// If the feed is missing, its consumers are created later, along with the feed.
	if err := setConsumers(ctx, js, known, wire.FeedStream, natsserver.AuditConsumers, readers); err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return err
	}
	if !s.cfg.HasDenials() {
		return nil
	}
	if _, err := heads.Make(ctx, js, s.cfg.Replicas); err != nil {
		return err
	}
	if err := setConsumers(ctx, js, known, wire.HeadStream, natsserver.AuditConsumers, audits); err != nil {
		return err
	}
	return setConsumers(ctx, js, known, wire.DenialStream, natsserver.DenialConsumers, denials)
}

// By default, a server allows 1,000 consumers per stream, and the nodes and auditors use some of
// those. New users also get theirs before those of removed users are deleted.
const (
	manyConsumersThreshold = 400
	maxConsumers           = 100_000 // more than the largest possible number of users
)

// allowManyConsumers overrides the server's default consumer limit by setting a high limit on the
// stream, unless the stream already has its own limit.
//
// It is safe to ignore errors here. Older servers reject the change, but they do not have a default
// limit. If the change fails on a newer server, the error is reported later, when creating a
// consumer exceeds the limit.
func allowManyConsumers(ctx context.Context, js jetstream.JetStream, stream string) {
	s, err := js.Stream(ctx, stream)
	if err != nil {
		return
	}
	if config := s.CachedInfo().Config; config.MaxConsumers <= 0 {
		config.MaxConsumers = maxConsumers
		_, _ = js.UpdateStream(ctx, config)
	}
}

// setConsumers creates the consumers in `want` on a stream, and deletes any other consumer whose
// name starts with `prefix`.
func setConsumers(ctx context.Context, js jetstream.JetStream, known *provision.Registry, stream, prefix string, want []jetstream.ConsumerConfig) error {
	if len(want) > manyConsumersThreshold {
		allowManyConsumers(ctx, js, stream)
	}
	s, err := js.Stream(ctx, stream)
	if err != nil {
		return fmt.Errorf("stream %s: %w", stream, err)
	}
	kept := map[string]bool{}
	for _, c := range want {
		c.AckPolicy, c.MaxDeliver, c.MaxAckPending = jetstream.AckExplicitPolicy, -1, 1024
		if _, err := known.Provide(ctx, s, c); err != nil {
			return fmt.Errorf("consumer %s on stream %s: %w", c.Durable, stream, err)
		}
		kept[c.Durable] = true
	}
	isUnwanted := func(name string) bool { return strings.HasPrefix(name, prefix) && !kept[name] }
	known.Forget(stream, isUnwanted)
	names := s.ConsumerNames(ctx)
	var gone []string
	for name := range names.Name() {
		if isUnwanted(name) {
			gone = append(gone, name)
		}
	}
	for _, name := range gone {
		if err := s.DeleteConsumer(ctx, name); err != nil && !errors.Is(err, jetstream.ErrConsumerNotFound) {
			return fmt.Errorf("consumer %s on stream %s: %w", name, stream, err)
		}
	}
	if err := names.Err(); err != nil {
		return fmt.Errorf("list consumers on stream %s: %w", stream, err)
	}
	return nil
}
