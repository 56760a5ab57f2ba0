package rulesync

import (
	"cmp"
	"context"
	"errors"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/wire"
)

// maxTokenResults is the maximum number of recent token changes whose results are reported in
// node.json.
const maxTokenResults = 256

// revokeTokens removes the tokens that the owner has revoked, even if the other files are invalid.
// A revocation stays queued until it is recorded in the log. The caller must hold s.mu.
func (s *Syncer) revokeTokens(ctx context.Context) error {
	return s.forEachTokenChange(true, func(c wire.TokenChange) error {
		if !s.cfg.Ledger.HasWriter() { // a standby may not have seen the token yet
			if err := s.submit(ctx, aggregate.ReadBarrier{}); err != nil {
				return err
			}
		}
		var refusal *wire.Error
		if t, known := s.cfg.Ledger.State().Token(c.Token.ID); !known || t.User != c.Token.User {
			refusal = wire.NewError(wire.InvalidRequest, string(c.Token.User)+" does not have a token with ID "+c.Token.ID)
		} else if err := s.submit(ctx, aggregate.RemoveToken{User: t.User, ID: t.ID, Attribution: c.Attribution}); err != nil {
			return err
		}
		s.recordTokenResult(c, refusal)
		_, err := s.cfg.Home.DequeueToken(c)
		return err
	})
}

// addTokens registers the tokens that the owner has issued. It removes each token from the queue
// before submitting it. As a result, a crash can lose a token, but can never bring back one that
// has been revoked (invariant S5). The caller must hold s.mu.
func (s *Syncer) addTokens(ctx context.Context) error {
	return s.forEachTokenChange(false, func(c wire.TokenChange) error {
		if queued, err := s.cfg.Home.DequeueToken(c); err != nil || !queued {
			return err
		}
		// The user list has only the current key, which after a rotation is not the user's identity.
		c.UserID = cmp.Or(s.cfg.Ledger.State().Whose()[c.UserID], c.UserID)
		var refusal *wire.Error
		if err := s.submit(ctx, aggregate.AddToken{Token: c.Token, UserID: c.UserID, Attribution: c.Attribution}); err != nil && !errors.As(err, &refusal) {
			refusal = wire.NewError(wire.CommitUnknown, err.Error())
		}
		s.recordTokenResult(c, refusal)
		return nil
	})
}

// forEachTokenChange calls `apply` for each queued token revocation if `remove` is true, and for
// each queued token addition otherwise.
func (s *Syncer) forEachTokenChange(remove bool, apply func(wire.TokenChange) error) error {
	basis, err := s.cfg.Home.Basis()
	for _, c := range basis.Tokens {
		if err == nil && c.Remove == remove {
			err = apply(c)
		}
	}
	return err
}

// recordTokenResult logs the result of a token change, and records the result for the CLI command
// that is waiting for it.
func (s *Syncer) recordTokenResult(c wire.TokenChange, refusal *wire.Error) {
	log := s.cfg.Logger.With("user", c.Token.User, "id", c.Token.ID)
	switch {
	case refusal != nil && c.Remove:
		log.Warn("cannot revoke a token", "error", refusal)
	case refusal != nil:
		log.Error("cannot add a token", "error", refusal)
	case c.Remove:
		log.Info("a token was revoked")
	default:
		log.Info("a token was added")
	}
	recent := s.result.TokenResults[max(0, len(s.result.TokenResults)+1-maxTokenResults):]
	s.result.TokenResults = append(recent, nodefile.TokenResult{ID: c.Token.ID, Remove: c.Remove, Refusal: refusal, Reload: s.result.Reloads})
}
