package embedded

import (
	"context"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/console"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// Invited implements [console.Node].
func (cn consoleNode) Invited(secret string) (console.Invited, bool) {
	i, ok := cn.node.dir.Home.Invitation(secret, wallClock())
	if !ok {
		return console.Invited{}, false
	}
	u, ok := cn.node.rules.Invitee(i)
	return console.Invited{User: i.User, Role: u.Role, By: i.InvitedBy, SignInOnly: i.SignInOnly || !aggregate.Signs(u.Role)}, ok
}

// Register implements [console.Node].
func (cn consoleNode) Register(ctx context.Context, secret string, p events.Passkey) error {
	n := cn.node
	err := n.dir.Home.UseInvitation(secret, wallClock(), func(i home.Invitation) error { return n.rules.AddPasskey(ctx, i, p) })
	if err != nil {
		return err
	}
	if err := n.rules.Announce(); err != nil { // If this fails, the next reload writes node.json.
		n.logger.Warn("cannot write the new passkey to node.json", "error", err)
	}
	return cn.Await(ctx, n.ledger.State().Seq())
}

// PinAccount implements [console.Node].
func (cn consoleNode) PinAccount(ctx context.Context, email string, a events.Account) error {
	if err := cn.node.rules.PinAccount(ctx, aggregate.PinAccount{Email: email, Account: a}); err != nil {
		return err
	}
	// The leader may have recorded the account earlier, in an entry that this node has not read.
	_, err := cn.node.currentState(ctx)
	return err
}

// wallClock returns the current time for checking invitation expiry. It is independent of ledger
// time.
func wallClock() events.Instant { return events.InstantOf(time.Now()) }

// usersWithForeignPasskeys returns the users whose passkeys were all registered at other origins.
func usersWithForeignPasskeys(s *aggregate.State, origin string) (all []events.Actor) {
	for who, has := range passkeysByUser(s) {
		if !slices.ContainsFunc(has, func(p events.Passkey) bool { return p.Origin == origin }) {
			all = append(all, who)
		}
	}
	slices.Sort(all)
	return all
}

// passkeysByUser returns the passkeys of every user. They are written to node.json so that local
// commands can read them.
func passkeysByUser(s *aggregate.State) map[events.Actor][]events.Passkey {
	all := map[events.Actor][]events.Passkey{}
	for _, u := range s.Users() {
		if has := s.Passkeys(u); len(has) > 0 {
			all[events.ActorOf(u.Tenant, u.Principal)] = has
		}
	}
	return all
}
