package rulesync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/nodefile"
)

// maxRequestResults is the number of recent requests whose results are reported in node.json.
const maxRequestResults = 256

// ApplyRequests applies the queued requests (invariant S7), and announces their results. It first
// calls `prepare`, whose error refuses all of them. The requests are read before any other step, so
// a result also covers whatever the command did before it queued its request.
func (s *Syncer) ApplyRequests(ctx context.Context, prepare func() error) error {
	basis, err := s.cfg.Home.Basis()
	if err != nil {
		return err
	}
	err = prepare()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		err = s.checkWritable()
	}
	if err == nil {
		err = errors.Join(s.revokeTokens(ctx), s.removeLostPasskeys(ctx))
	}
	errs := []error{err}
	for _, r := range basis.Requests {
		// A command that has given up has removed its request, and may have undone its edit.
		if queued, err := s.cfg.Home.DequeueRequest(r.ID); err != nil || !queued {
			errs = append(errs, err)
			continue
		}
		result, refusal := nodefile.RequestResult{ID: r.ID}, err
		if refusal == nil {
			refusal = s.loadRequest(ctx, r)
			errs = append(errs, refusal)
		}
		if refusal != nil {
			result.Refused = refusal.Error()
		}
		s.result.RequestResults = append(s.result.RequestResults[max(0, len(s.result.RequestResults)+1-maxRequestResults):], result)
	}
	if err == nil {
		errs = append(errs, s.addTokens(ctx))
	}
	s.reportProblems()
	return errors.Join(append(errs, s.cfg.Announce(s.result))...)
}

func (s *Syncer) loadRequest(ctx context.Context, r home.Request) error {
	changesRules := r.Policy != "" || len(r.Operations) > 0 || len(r.Retire) > 0
	switch {
	case changesRules && s.cfg.Watch:
		return errors.New("the node runs with --watch, so its rules change only by revision; edit the files, and raise \"revision\" in " + s.cfg.Home.ConfigFile())
	case !changesRules && r.User == "":
		return nil
	}
	s.changes = changes{}
	return s.load(ctx, selection{withUsers: r.User != "", withPolicy: r.Policy != "", only: r})
}

// selectUser returns the logged users with only the change from the file that r names.
func (s *Syncer) selectUser(logged, file []events.User, r home.Request) ([]events.User, error) {
	if !r.OnlyKey {
		return withOneUserFrom(logged, file, r.User), nil
	}
	basis, err := s.cfg.Home.Basis()
	if err != nil {
		return nil, err
	}
	isNamed := func(u events.User) bool { return nameOf(u) == r.User }
	i, j := slices.IndexFunc(logged, isNamed), slices.IndexFunc(file, isNamed)
	if i < 0 || j < 0 || !isSameOrRotatedKey(basis.Rotated, file[j].PublicKey, logged[i].PublicKey) ||
		file[j].Identity() != logged[i].Identity() {
		return nil, fmt.Errorf("the log does not have %s with the key that this file had; undo that edit, or apply it first: effectd policy apply", r.User)
	}
	users := slices.Clone(logged)
	users[i] = withKeysOf(users[i], file[j])
	return users, nil
}

func withKeysOf(u, other events.User) events.User {
	u.ID, u.PublicKey, u.FormerKey, u.FormerUntil = other.ID, other.PublicKey, other.FormerKey, other.FormerUntil
	return u
}

// withOneUserFrom returns the logged users with only the named user added, changed or removed as in
// the file.
func withOneUserFrom(logged, file []events.User, name events.Actor) []events.User {
	isNamed := func(u events.User) bool { return nameOf(u) == name }
	users := slices.DeleteFunc(slices.Clone(logged), isNamed)
	if i := slices.IndexFunc(file, isNamed); i >= 0 {
		users = append(users, file[i])
	}
	slices.SortFunc(users, func(a, b events.User) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Principal, b.Principal))
	})
	return users
}
