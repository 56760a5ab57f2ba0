package api

import (
	"context"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/console"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
	"github.com/effectd/effectd/projector"
)

// Console returns the node as the console uses it.
func (a *API) Console() console.Node { return consoleNode{a, a.Queries} }

type consoleNode struct {
	*API
	*projector.Queries
}

// Ask implements [console.Node]. A standby forwards commands to the leader.
func (cn consoleNode) Ask(r endpoint.Request) (any, *wire.Error) {
	if !cn.IsRead(r.Verb) && cn.isStandby() {
		return cn.forward(r)
	}
	return cn.requests.serveLocal(context.Background(), r)
}

// State implements [console.Node].
func (cn consoleNode) State() *aggregate.State { return cn.Store.Projection.State() }

// Fresh implements [console.Node]. It ignores any error from waiting for the projection, because
// the wait fails only if the request is canceled or the node stops.
func (cn consoleNode) Fresh(ctx context.Context) { _ = cn.Queries.Fresh(ctx) }

// Now implements [console.Node].
func (cn consoleNode) Now() events.Instant { return cn.Ledger.Instant() }

// IsTrusted implements [console.Node].
func (cn consoleNode) IsTrusted() bool { return cn.Ledger.Distrusted() == "" }

// Health implements [console.Node].
func (cn consoleNode) Health(c aggregate.Caller) console.Health { return cn.ConsoleHealth(c) }

// Await implements [console.Node].
func (cn consoleNode) Await(ctx context.Context, seq uint64) error {
	return cn.Store.Projection.AwaitPosition(ctx, events.Position{Seq: seq})
}

// Read implements [console.Node].
func (cn consoleNode) Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error) {
	return cn.Store.Reader().Read(ctx, from, limit)
}

// Invited implements [console.Node].
func (cn consoleNode) Invited(secret string) (console.Invited, bool) {
	i, ok := cn.Dir.Home.Invitation(secret, wallClock())
	if !ok {
		return console.Invited{}, false
	}
	u, ok := cn.Rules.Invitee(i)
	return console.Invited{User: i.User, Role: u.Role, By: i.InvitedBy, SignInOnly: i.SignInOnly || !aggregate.Signs(u.Role)}, ok
}

// Register implements [console.Node].
func (cn consoleNode) Register(ctx context.Context, secret string, p events.Passkey) error {
	err := cn.Dir.Home.UseInvitation(secret, wallClock(), func(i home.Invitation) error { return cn.Rules.AddPasskey(ctx, i, p) })
	if err != nil {
		return err
	}
	if err := cn.Rules.Announce(); err != nil { // If this fails, the next reload writes node.json.
		cn.Dir.Options.Logger.Warn("cannot write the new passkey to node.json", "error", err)
	}
	return cn.Await(ctx, cn.Ledger.State().Seq())
}

// PinAccount implements [console.Node].
func (cn consoleNode) PinAccount(ctx context.Context, email string, a events.Account) error {
	if err := cn.Rules.PinAccount(ctx, aggregate.PinAccount{Email: email, Account: a}); err != nil {
		return err
	}
	// The leader may have recorded the account earlier, in an entry that this node has not read.
	_, err := cn.Store.CurrentState(ctx)
	return err
}

// wallClock returns the current time for checking invitation expiry. It is independent of ledger
// time.
func wallClock() events.Instant { return events.InstantOf(time.Now()) }
