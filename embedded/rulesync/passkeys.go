package rulesync

import (
	"context"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Invitee returns the invited user. It returns false if the name now belongs to another user.
func (s *Syncer) Invitee(i home.Invitation) (events.User, bool) {
	state := s.cfg.Ledger.State()
	u, known := state.User(i.User)
	return u, known && state.Whose()[i.PublicKey] == u.Identity()
}

// AddPasskey registers a passkey for the invited user.
func (s *Syncer) AddPasskey(ctx context.Context, i home.Invitation, p events.Passkey) error {
	u, known := s.Invitee(i)
	if !known {
		return wire.NewError(wire.InvalidRequest, "the user "+string(i.User)+" has been removed or replaced since the invitation was created")
	}
	p.InvitedBy, p.SignInOnly = i.InvitedBy, i.SignInOnly
	if err := s.submit(ctx, aggregate.AddPasskey{User: i.User, UserID: u.Identity(), Passkey: p}); err != nil {
		return err
	}
	s.cfg.Logger.Info("a passkey was registered", "user", i.User, "passkey", p.ID, "origin", p.Origin, "invited_by", i.InvitedBy)
	return nil
}

// PinAccount records the account with which a user has signed in for the first time.
func (s *Syncer) PinAccount(ctx context.Context, c aggregate.PinAccount) error {
	return s.submit(ctx, c)
}

// removeLostPasskeys removes the passkeys that the owner has reported as lost. It works even if the
// other configuration files are invalid.
func (s *Syncer) removeLostPasskeys(ctx context.Context) error {
	basis, err := s.cfg.Home.Basis()
	if err != nil || len(basis.LostPasskeys) == 0 {
		return err
	}
	for _, p := range basis.LostPasskeys {
		// If the user was removed, their passkeys were removed too.
		if _, known := s.cfg.Ledger.State().User(p.User); !known {
			continue
		}
		if err := s.submit(ctx, aggregate.RemovePasskey{User: p.User, ID: p.ID, Attribution: p.Attribution}); err != nil {
			return err
		}
		s.cfg.Logger.Info("a passkey was removed", "user", p.User, "passkey", p.ID)
	}
	return s.cfg.Home.Rebase(func(b *home.Basis) {
		b.LostPasskeys = slices.DeleteFunc(slices.Clone(b.LostPasskeys), func(p home.LostPasskey) bool { return slices.Contains(basis.LostPasskeys, p) })
		if len(b.LostPasskeys) == 0 {
			b.LostPasskeys = nil
		}
	})
}
