package home

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/atomicfile"
)

// nextSuffix is of the file with a key that has not taken the place of the former one yet.
const nextSuffix = ".next"

// Rotation is a user's change to another key. It is in the table, and both keys are there:
// [Rotation.Finish] or [Rotation.Undo] ends that.
type Rotation struct {
	User    events.User // with the new key
	KeyFile string      // where the new key will lie; empty if it was made elsewhere
	before  events.User
	home    *Home
}

// Rotate gives a user another key: a fresh one, or the public one that is given. It stays
// the same user. The key is written first, and a crash leaves the user with one of the two.
func (h *Home) Rotate(t events.Tenant, p events.Principal, publicKey string) (*Rotation, error) {
	return h.RotateUntil(t, p, publicKey, 0)
}

// RotateUntil is [Home.Rotate] with the former key good until a time; 0: it is refused at once.
func (h *Home) RotateUntil(t events.Tenant, p events.Principal, publicKey string, until events.Instant) (*Rotation, error) {
	unlock, err := h.lockKeys()
	if err != nil {
		return nil, err
	}
	defer unlock()
	users, err := h.Users()
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(users, func(u events.User) bool { return u.Tenant == t && u.Principal == p })
	if i < 0 {
		return nil, fmt.Errorf("%s/%s: %w", t, p, ErrUnknownUser)
	}
	r := &Rotation{User: users[i], before: users[i], home: h}
	var seed []byte
	if r.User.PublicKey = publicKey; publicKey == "" {
		if seed, r.User.PublicKey, err = newSeed(); err != nil {
			return nil, err
		}
		defer clear(seed)
		if r.KeyFile, err = h.placeOfKey(users[i], users); err != nil {
			return nil, err
		}
	}
	if r.User.PublicKey == r.before.PublicKey {
		return nil, fmt.Errorf("%s/%s has this key already", t, p)
	}
	if r.User.FormerKey, r.User.FormerUntil = "", 0; until != 0 {
		r.User.FormerKey, r.User.FormerUntil = r.before.PublicKey, until
	}
	users[i] = r.User
	if err := natsserver.CheckUsers(users); err != nil {
		return nil, err
	}
	if seed != nil {
		if err := writeSeed(r.KeyFile+nextSuffix, seed); err != nil {
			return nil, err
		}
	}
	if err := h.rebase(func(b *Basis) {
		if b.Rotated == nil {
			b.Rotated = map[string]string{}
		}
		b.Rotated[r.User.PublicKey] = r.before.PublicKey
	}); err != nil {
		return nil, err
	}
	return r, h.writeUsers(users)
}

// placeOfKey is where the next key of a user comes to lie. What an earlier rotation left
// beside it takes its place first.
func (h *Home) placeOfKey(u events.User, users []events.User) (string, error) {
	now := h.seedOf(u)
	if now == "" { // the user keeps its key elsewhere
		return h.freeKeyFile(u, users), nil
	}
	place, unfinished := strings.CutSuffix(now, nextSuffix)
	if !unfinished {
		return now, nil
	}
	return place, os.Rename(now, place)
}

// Finish deletes the former key.
func (r *Rotation) Finish() error {
	if r.KeyFile == "" {
		return r.home.DeleteKey(r.before)
	}
	if err := os.Rename(r.KeyFile+nextSuffix, r.KeyFile); err != nil {
		return err
	}
	return atomicfile.Sync(r.home.KeysDir())
}

// Undo gives the user its former key back.
func (r *Rotation) Undo() error {
	unlock, err := r.home.lockKeys()
	if err != nil {
		return err
	}
	defer unlock()
	users, err := r.home.Users()
	if err != nil {
		return err
	}
	i := slices.IndexFunc(users, func(u events.User) bool { return u.PublicKey == r.User.PublicKey })
	if i < 0 {
		return errors.New("somebody else has changed the users meanwhile")
	}
	users[i] = r.before
	if err := r.home.writeUsers(users); err != nil {
		return err
	}
	if r.KeyFile == "" {
		return nil
	}
	return removeFile(r.KeyFile + nextSuffix)
}
