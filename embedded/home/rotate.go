package home

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// nextSuffix is the file name suffix of a new key that has not yet replaced the current key.
const nextSuffix = ".next"

// A Rotation is an in-progress change of a user's key. The user list already has the new key, and
// both seeds exist. The caller must call [Rotation.Finish] or [Rotation.Undo].
type Rotation struct {
	User    events.User // the user record, updated with the new key
	KeyFile string      // final path of the new seed; empty if the caller supplied the key
	before  events.User
	home    *Home
}

// RotateUntil replaces a user's key with publicKey, or with a generated key if publicKey is empty. The
// previous key stays valid until the given time, and is rejected immediately if that is zero. The
// user's identity does not change. The new seed is written before the user list is updated, so that
// either the old key or the new key still works after a crash.
func (h *Home) RotateUntil(t events.Tenant, p events.Principal, publicKey string, until events.Instant) (*Rotation, error) {
	users, unlock, err := h.lockUsers()
	if err != nil {
		return nil, err
	}
	defer unlock()
	i := slices.IndexFunc(users, func(u events.User) bool { return u.Tenant == t && u.Principal == p })
	if i < 0 {
		return nil, fmt.Errorf("%s/%s: %w", t, p, ErrUnknownUser)
	}
	r := &Rotation{User: users[i], before: users[i], home: h}
	var seed []byte
	r.User.PublicKey = publicKey
	if publicKey == "" {
		if seed, r.User.PublicKey, err = newSeed(nkeys.CreateUser); err != nil {
			return nil, err
		}
		defer clear(seed)
		if r.KeyFile, err = h.prepareKeyFile(users[i], users); err != nil {
			return nil, err
		}
	}
	if r.User.PublicKey == r.before.PublicKey {
		return nil, fmt.Errorf("%s/%s already has this key", t, p)
	}
	r.User.FormerKey, r.User.FormerUntil = "", 0
	if until != 0 {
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
	if err := h.rebaseLocked(func(b *Basis) {
		if b.Rotated == nil {
			b.Rotated = map[string]string{}
		}
		b.Rotated[r.User.PublicKey] = r.before.PublicKey
	}); err != nil {
		return nil, err
	}
	return r, h.writeUsers(users)
}

// prepareKeyFile returns the path where a user's new seed will be stored once the rotation has
// finished. If an earlier rotation was left unfinished, it completes that rotation first.
func (h *Home) prepareKeyFile(u events.User, users []events.User) (string, error) {
	now := h.SeedFile(u)
	if now == "" { // the user's seed is stored elsewhere
		return h.chooseKeyFile(u, users), nil
	}
	place, unfinished := strings.CutSuffix(now, nextSuffix)
	if !unfinished {
		return now, nil
	}
	if err := os.Rename(now, place); err != nil {
		return "", err
	}
	return place, atomicfile.Sync(filepath.Dir(place))
}

// Finish completes the rotation and deletes the previous key.
func (r *Rotation) Finish() error {
	if r.KeyFile == "" {
		return r.home.DeleteKey(r.before)
	}
	if err := os.Rename(r.KeyFile+nextSuffix, r.KeyFile); err != nil {
		return err
	}
	return atomicfile.Sync(filepath.Dir(r.KeyFile))
}

// Undo restores the user's previous key.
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
		return errors.New("cannot undo the key rotation: the user list was changed concurrently")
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
