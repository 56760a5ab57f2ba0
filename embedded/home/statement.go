package home

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
)

// A Statement attributes edits of the configuration files to the command that applies them. It is
// valid while that command runs, or if IsDeferred is set, for the node's next start.
type Statement struct {
	events.Attribution
	Edits      []Edit `json:"edits"`
	IsDeferred bool   `json:"deferred,omitzero"`
}

// An Edit identifies the content that a command saw in one part of the configuration files. Any
// later edit of that part has another digest, so it is not attributed to the command.
type Edit struct {
	Part   string        `json:"part"`
	SHA256 events.Digest `json:"sha256"`
}

// PolicyEdit identifies the text of a policy.
func PolicyEdit(text []byte) Edit { return Edit{"policy", events.DigestBytes(text)} }

// LimitsEdit identifies the limits in effectd.yaml.
func LimitsEdit(c Config) Edit { return Edit{"limits", events.DigestOf(c.LedgerLimits())} }

// OperationEdit identifies the text of an operation file.
func OperationEdit(file string, text []byte) Edit {
	return Edit{"operation " + filepath.Base(file), events.DigestBytes(text)}
}

// RetirementEdit identifies the retirement of a version.
func RetirementEdit(r Retired) Edit {
	return Edit{fmt.Sprintf("retirement %s %d", r.Operation, r.Version), events.DigestOf(r)}
}

// UserListEdit identifies a whole user list.
func UserListEdit(users []events.User) Edit { return Edit{"users", events.DigestOf(users)} }

// UserEdit identifies the row, or the absence, of the user that r names.
func UserEdit(users []events.User, r Request) Edit {
	part := "user "
	if r.OnlyKey {
		part = "key "
	}
	var row events.User
	if i := slices.IndexFunc(users, func(u events.User) bool { return events.ActorOf(u.Tenant, u.Principal) == r.User }); i >= 0 {
		row = users[i]
	}
	return Edit{part + string(r.User), events.DigestOf(row)}
}

// LockEdits waits until no other command edits and applies the configuration files, so that no command
// can state another's edit. It discards the statement of a command that was killed.
func (h *Home) LockEdits(ctx context.Context) (*Lock, error) {
	for {
		f, err := flock(h.dir, os.O_RDONLY, unix.LOCK_EX|unix.LOCK_NB)
		if err == nil {
			lock := &Lock{f}
			if err := h.WithdrawStatement(); err != nil {
				return nil, errors.Join(err, lock.Release())
			}
			return lock, nil
		}
		if !errors.Is(err, unix.EWOULDBLOCK) {
			return nil, fmt.Errorf("lock %s: %w", h.dir, err)
		}
		if !wait.For(ctx, 10*time.Millisecond) {
			return nil, fmt.Errorf("another command is changing the files in %s: %w", h.dir, ctx.Err())
		}
	}
}

func (h *Home) areEditsLocked() bool {
	f, err := flock(h.dir, os.O_RDONLY, unix.LOCK_SH|unix.LOCK_NB)
	if err == nil {
		_ = (&Lock{f}).Release()
	}
	return errors.Is(err, unix.EWOULDBLOCK)
}

// AddStatement stores a command's statement. The caller must hold the lock of [Home.LockEdits].
func (h *Home) AddStatement(a events.Attribution, edits []Edit) error {
	return h.Rebase(func(b *Basis) {
		b.Statements = append(slices.Clip(b.Statements), Statement{Attribution: a, Edits: edits})
	})
}

// WithdrawStatement removes the statement of [Home.AddStatement], unless it has been deferred.
func (h *Home) WithdrawStatement() error {
	return h.Rebase(func(b *Basis) { b.Statements = selectStatements(b.Statements, true) })
}

// DeferStatement keeps the statement of [Home.AddStatement] for the node's next start. As with a
// running node, an edit belongs to the first command that applied it.
func (h *Home) DeferStatement() error {
	return h.Rebase(func(b *Basis) {
		deferred := selectStatements(b.Statements, true)
		for _, s := range selectStatements(b.Statements, false) {
			deferred = withDeferred(deferred, s)
		}
		b.Statements = deferred
	})
}

func withDeferred(earlier []Statement, s Statement) []Statement {
	added := map[string]events.Digest{}
	for _, e := range s.Edits {
		added[e.Part] = e.SHA256
	}
	for i := range earlier {
		earlier[i].Edits = slices.DeleteFunc(slices.Clone(earlier[i].Edits), func(e Edit) bool {
			digest, isStated := added[e.Part]
			if digest == e.SHA256 {
				delete(added, e.Part)
			}
			return isStated && digest != e.SHA256
		})
	}
	s.Edits, s.IsDeferred = slices.DeleteFunc(slices.Clone(s.Edits), func(e Edit) bool { return added[e.Part] == "" }), true
	return slices.DeleteFunc(append(earlier, s), func(s Statement) bool { return len(s.Edits) == 0 })
}

// ValidStatements returns the statements that apply to a load, oldest first.
func (h *Home) ValidStatements(atStart bool) ([]Statement, error) {
	isRunning := h.areEditsLocked()
	b, err := h.Basis()
	return slices.DeleteFunc(b.Statements, func(s Statement) bool {
		if s.IsDeferred {
			return !atStart
		}
		return !isRunning
	}), err
}

// DiscardDeferredStatements ends the statements that were kept for a start.
func (h *Home) DiscardDeferredStatements() error {
	return h.Rebase(func(b *Basis) { b.Statements = selectStatements(b.Statements, false) })
}

func selectStatements(all []Statement, isDeferred bool) (selected []Statement) {
	for _, s := range all {
		if s.IsDeferred == isDeferred {
			selected = append(selected, s)
		}
	}
	return selected
}
