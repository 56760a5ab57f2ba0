package rulesync

import (
	"context"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// statements are what commands have stated about the edits that a load may find (invariant S10).
type statements struct {
	all    []home.Statement
	oldest map[home.Edit]int // the index of the first statement about each edit
}

func (s *Syncer) readStatements() (statements, error) {
	all, err := s.cfg.Home.ValidStatements(s.isStarting)
	if err != nil {
		return statements{}, err
	}
	oldest := map[home.Edit]int{}
	for i, statement := range slices.Backward(all) {
		for _, e := range statement.Edits {
			oldest[e] = i
		}
	}
	return statements{all, oldest}, nil
}

func (s statements) about(e home.Edit) events.Attribution {
	if i, isStated := s.oldest[e]; isStated {
		return s.all[i].Attribution
	}
	return events.Attribution{}
}

// loadUsers replaces the logged users with file.table. Each user that a command has changed gets a
// revision of their own, so that an attribution covers no other edit.
func (s *Syncer) loadUsers(ctx context.Context, p proposal, file source) error {
	state := s.cfg.Ledger.State()
	steps := splitUserChange(state.Users(), file.table, p)
	if at, _ := s.cfg.Ledger.Now(); len(steps) > 1 && !acceptsAll(state, at, steps) {
		steps = []aggregate.ChangeAccess{{Users: file.table}}
	}
	for i, c := range steps {
		c.Replaces, c.ConfigRevision = file.revision+int64(i), p.revision
		if i > 0 { // If the next step fails, the file must not count as outdated.
			if err := s.cfg.Home.Rebase(func(b *home.Basis) { b.Users = home.Revision{Number: c.Replaces} }); err != nil {
				return err
			}
		}
		if err := s.submit(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

// splitUserChange returns the changes that lead from the logged users to the target: first the edits
// that no command has made, and then each command's.
func splitUserChange(logged, target []events.User, p proposal) []aggregate.ChangeAccess {
	stated := listStatedUsers(logged, target, p)
	users := target
	for _, u := range stated {
		users = withOneUserFrom(users, logged, u.name)
	}
	var steps []aggregate.ChangeAccess
	if len(stated) == 0 || events.DigestOf(users) != events.DigestOf(logged) {
		steps = append(steps, aggregate.ChangeAccess{Users: users, Attribution: p.stated.about(home.UserListEdit(p.users))})
	}
	for _, u := range stated {
		users = withOneUserFrom(users, target, u.name)
		steps = append(steps, aggregate.ChangeAccess{Users: users, Attribution: p.stated.all[u.statement].Attribution})
	}
	return steps
}

type statedUser struct {
	name      events.Actor
	statement int
}

// listStatedUsers returns the changed users whose whole change a command has stated, oldest first.
func listStatedUsers(logged, target []events.User, p proposal) (stated []statedUser) {
	rows := map[events.Actor][2]events.User{} // before and after; zero if absent
	for side, users := range [][]events.User{logged, target} {
		for _, u := range users {
			row := rows[nameOf(u)]
			row[side] = u
			rows[nameOf(u)] = row
		}
	}
	for name, row := range rows {
		if events.DigestOf(row[0]) == events.DigestOf(row[1]) {
			continue
		}
		i, isStated := p.stated.oldest[home.UserEdit(p.users, home.Request{User: name})]
		if !isStated && events.DigestOf(withKeysOf(row[0], row[1])) == events.DigestOf(row[1]) {
			i, isStated = p.stated.oldest[home.UserEdit(p.users, home.Request{User: name, OnlyKey: true})]
		}
		if isStated {
			stated = append(stated, statedUser{name, i})
		}
	}
	slices.SortFunc(stated, func(a, b statedUser) int { return a.statement - b.statement })
	return stated
}

// acceptsAll reports whether the ledger would accept each of the changes, in order.
func acceptsAll(state *aggregate.State, at events.Instant, steps []aggregate.ChangeAccess) bool {
	trial := state.Branch()
	return !slices.ContainsFunc(steps, func(c aggregate.ChangeAccess) bool {
		return len(c.Users) == 0 || trial.Decide(c, aggregate.Input{At: at, Seq: state.Seq() + 1}).Refusal != nil
	})
}
