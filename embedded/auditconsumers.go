package embedded

import (
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// measureAuditConsumers samples the auditors' consumers of the feed and the log. A consumer that cannot
// be queried keeps its previous sample.
func measureAuditConsumers(ctx context.Context, js jetstream.JetStream, users []events.User, before []monitor.AuditConsumer) (all []monitor.AuditConsumer) {
	auditors := slices.DeleteFunc(slices.Clone(users), func(u events.User) bool { return u.Role != events.RoleAuditor || !u.ReadsLog() })
	if len(auditors) == 0 {
		return nil
	}
	for _, name := range []string{wire.FeedStream, wire.LogStream} {
		known, infos := map[aggregate.Caller]monitor.AuditConsumer{}, map[string]*jetstream.ConsumerInfo{}
		for _, c := range before {
			if c.Stream == name {
				known[c.User] = c
			}
		}
		stream, err := js.Stream(ctx, name)
		if err == nil {
			for info := range stream.ListConsumers(ctx).Info() {
				infos[info.Name] = info
			}
		}
		for _, u := range auditors {
			user := aggregate.Caller{Tenant: u.Tenant, Principal: u.Principal}
			if info := infos[natsserver.AuditConsumer(u.Tenant, u.Principal)]; info != nil {
				all = append(all, known[user].With(sampleConsumer(ctx, stream, user, info), time.Now()))
			} else if c, isKnown := known[user]; isKnown {
				all = append(all, c)
			}
		}
	}
	return all
}

func sampleConsumer(ctx context.Context, stream jetstream.Stream, user aggregate.Caller, info *jetstream.ConsumerInfo) monitor.ConsumerSample {
	state, config := stream.CachedInfo().State, stream.CachedInfo().Config
	s := monitor.ConsumerSample{User: user, Stream: config.Name, Created: info.Created, First: state.FirstSeq, Last: state.LastSeq,
		Delivered: info.Delivered.Stream, AckFloor: info.AckFloor.Stream, Deliveries: info.Delivered.Consumer, Pending: uint64(info.NumAckPending)}
	oldest := max(s.AckFloor+1, s.First)
	if config.Name != wire.FeedStream || !s.IsInUse() || oldest > s.Last {
		return s
	}
	if config.MaxBytes > 0 {
		unread := float64(s.Last-oldest+1) / float64(s.Last-s.First+1)
		s.Retention = unread * float64(state.Bytes) / float64(config.MaxBytes)
	}
	if config.MaxAge > 0 {
		if m, err := stream.GetMsg(ctx, oldest); err == nil {
			s.Retention = max(s.Retention, float64(time.Since(m.Time))/float64(config.MaxAge))
		}
	}
	return s
}
