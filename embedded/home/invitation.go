package home

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/atomicfile"
)

// InvitationLife is how long an invitation can be used.
const InvitationLife = time.Hour

// Invitation lets a user register one passkey. Whoever can write the data directory can invite:
// nobody else gives a user a key.
type Invitation struct {
	User      events.Actor   `json:"user"`
	PublicKey string         `json:"public_key"` // that the user has
	InvitedBy string         `json:"invited_by"` // in words
	Until     events.Instant `json:"until"`
}

// Invite keeps an invitation, and returns the secret of its link. The directory has only the digest
// of it.
func (h *Home) Invite(i Invitation) (secret string, err error) {
	if err := makeDir(h.invitationsDir()); err != nil {
		return "", fmt.Errorf("invitation: %w", err)
	}
	secret = rand.Text() + rand.Text()
	return secret, h.writeInvitation(secret, i)
}

func (h *Home) writeInvitation(secret string, i Invitation) error {
	text, err := json.Marshal(i)
	if err == nil {
		err = atomicfile.Write(h.invitationFile(secret), append(text, '\n'), secretMode)
	}
	if err != nil {
		return fmt.Errorf("invitation: %w", err)
	}
	return nil
}

// Invitation is that of a secret, unless it is over or used up.
func (h *Home) Invitation(secret string, at events.Instant) (i Invitation, ok bool) {
	text, err := os.ReadFile(h.invitationFile(secret))
	if err != nil || json.Unmarshal(text, &i) != nil {
		return i, false
	}
	if at >= i.Until {
		_ = removeFile(h.invitationFile(secret)) // it is tried again by the next one who comes
		return i, false
	}
	return i, true
}

// UseInvitation uses an invitation up for what is done with it, once. It can be used again if that
// fails.
func (h *Home) UseInvitation(secret string, at events.Instant, use func(Invitation) error) error {
	i, ok := h.Invitation(secret, at)
	if !ok || os.Remove(h.invitationFile(secret)) != nil { // one of two wins
		return errors.New("the invitation was used already, or is older than an hour")
	}
	if err := use(i); err != nil {
		return errors.Join(err, h.writeInvitation(secret, i))
	}
	return atomicfile.Sync(h.invitationsDir())
}

func (h *Home) invitationsDir() string { return filepath.Join(h.dir, "invitations") }

func (h *Home) invitationFile(secret string) string {
	return filepath.Join(h.invitationsDir(), string(events.DigestBytes([]byte(secret)))+".json")
}

// LostPasskey is one that the owner wants removed.
type LostPasskey struct {
	User events.Actor `json:"user"`
	ID   string       `json:"credential_id"`
}

// LosePasskey has the node remove a passkey from the log as soon as it can.
func (h *Home) LosePasskey(p LostPasskey) error {
	return h.Rebase(func(b *Basis) { b.LostPasskeys = append(b.LostPasskeys[:len(b.LostPasskeys):len(b.LostPasskeys)], p) })
}
