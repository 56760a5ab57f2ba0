package api

import (
	"context"
	"encoding/json/v2"
	"errors"
	"maps"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/embedded/internal/httpapi"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/tracecontext"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// verbAPI is the verb that forwards an HTTP API request to the leader. The request body is passed
// unchanged, so the leader refuses invalid JSON just as it does over NATS. The leader also rechecks
// the token, because the standby may not have seen the token's revocation yet.
const verbAPI wire.NodeVerb = "api"

// The headers of a forwarded request.
const (
	headerVerb      = "Effectd-Verb"
	headerTokenHash = "Effectd-Token-Sha256"
)

// forward sends a request to the leader. The request counts against this node's quotas until the
// reply arrives. If there is no leader, forward waits for a takeover.
func (a httpNode) forward(ctx context.Context, token events.Digest, r endpoint.Request) (any, *wire.Error) {
	for deadline := time.Now().Add(2 * time.Duration(a.Dir.Config.FailoverTimeout)); a.isStandby(); {
		var err error
		reply, refusal := a.requests.callHandler(ctx, Chain(func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
			var m *nats.Msg
			if m, err = a.sendToLeader(ctx, token, r); err != nil {
				return nil, translateForwardError(err, a.Connections.Ledger.MaxPayload())
			}
			return parseForwardedReply(m)
		}, a.requests.limitInFlight), r)
		// If there were no responders, no node received the request, so it is safe to retry.
		if !errors.Is(err, nats.ErrNoResponders) || time.Now().After(deadline) || !wait.For(ctx, tokenCheckInterval) {
			return reply, refusal
		}
	}
	return a.requests.serveInWallTime(ctx, r)
}

// sendToLeader sends a request to the leader once. It stops waiting for the reply if another
// node becomes the leader, or this node leaves an isolated server.
func (a httpNode) sendToLeader(ctx context.Context, token events.Digest, r endpoint.Request) (*nats.Msg, error) {
	var waits struct {
		TimeoutMS  int64 `json:"timeout_ms"`
		DeadlineMS int64 `json:"deadline_ms"`
	}
	// The error can be ignored, because the leader refuses an invalid body immediately.
	_ = json.Unmarshal(r.Body, &waits)
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout+wire.WaitFor(max(waits.TimeoutMS, waits.DeadlineMS)))
	defer cancel()
	leader, moves := a.Store.NewestState().Head().Writer().Incarnation, a.Connections.Pool.Moves()
	go func() {
		for wait.For(ctx, tokenCheckInterval) {
			if a.Store.NewestState().Head().Writer().Incarnation != leader || a.Connections.Pool.Moves() != moves {
				// Wait briefly, because the previous leader still replies to its pending requests
				// after a handover.
				wait.For(ctx, time.Second)
				cancel()
			}
		}
	}()
	header := nats.Header{headerVerb: {string(r.Verb)}, headerTokenHash: {string(token)}}
	maps.Copy(header, tracecontext.Headers(tracecontext.Extract(context.Background(), r.Header)))
	if process := events.ParseProcess(r.Header.Get(wire.HeaderProcess)); process != nil {
		header.Set(wire.HeaderProcess, process.String())
	}
	return a.Connections.Ledger.RequestMsgWithContext(ctx, &nats.Msg{Subject: wire.NodeSubject(a.Dir.Home.LedgerID(), verbAPI), Header: header, Data: r.Body})
}

func parseForwardedReply(m *nats.Msg) (any, *wire.Error) {
	if m.Header.Get(wire.HeaderError) == "" {
		return events.Raw(m.Data), nil
	}
	var reply wire.ErrorReply
	if err := json.Unmarshal(m.Data, &reply); err != nil || reply.Error == nil {
		return nil, wire.NewError(wire.CommitUnknown, "this node is a standby and cannot decode the leader's reply; retry the same request")
	}
	return nil, reply.Error
}

// ServeForwardedHTTP serves the HTTP requests that standbys forward. Only the leader runs it.
func (a *API) ServeForwardedHTTP(ctx context.Context) {
	sub, err := a.Connections.Ledger.Subscribe(wire.NodeSubject(a.Dir.Home.LedgerID(), verbAPI), func(m *nats.Msg) {
		if strings.HasPrefix(m.Reply, wire.InboxPrefix) {
			go httpNode{a}.serveForwarded(context.WithoutCancel(ctx), m)
		}
	})
	if err != nil {
		a.Dir.Options.Logger.Warn("cannot serve HTTP requests forwarded by standbys", "error", err)
		return
	}
	<-ctx.Done()
	_ = sub.Drain() // Drain fails only if the connection is closed.
}

func (a httpNode) serveForwarded(ctx context.Context, m *nats.Msg) {
	r := endpoint.Request{Verb: wire.Verb(m.Header.Get(headerVerb)), Body: m.Data, Header: m.Header}
	respond := func(reply any, refusal *wire.Error) error {
		var out nats.Msg
		out.Data, refusal = httpapi.Encode(reply, refusal)
		if refusal != nil {
			out.Header = nats.Header{wire.HeaderError: {string(refusal.Code)}}
		}
		return m.RespondMsg(&out)
	}
	err := respond(a.serveAsTokenUser(ctx, events.Digest(m.Header.Get(headerTokenHash)), r, a.requests.serveInWallTime))
	if errors.Is(err, nats.ErrMaxPayload) {
		err = respond(nil, endpoint.ReplyTooLarge())
	}
	if err != nil {
		a.Dir.Options.Logger.Warn("cannot reply to an HTTP request forwarded by a standby", "verb", r.Verb, "error", err)
	}
}
