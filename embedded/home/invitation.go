package home

import (
	"crypto/rand"
	"encoding/json/v2"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// InvitationLife is how long an invitation is valid.
const InvitationLife = time.Hour

// An Invitation lets a user register one passkey. Like every other way of giving a user a key,
// creating an invitation requires write access to the data directory.
type Invitation struct {
	User      events.Actor   `json:"user"`
	PublicKey string         `json:"public_key"` // the user's current key
	InvitedBy string         `json:"invited_by"` // description of the inviter
	Until     events.Instant `json:"until"`
	// SignInOnly keeps the passkey from signing statements, even if the user's role changes.
	SignInOnly bool `json:"sign_in_only,omitzero"`
}

// Invite stores an invitation and returns the secret for its link. Only the secret's digest is
// stored.
func (h *Home) Invite(i Invitation) (secret string, err error) {
	if err := makeDir(h.invitationsDir()); err != nil {
		return "", fmt.Errorf("create invitation: %w", err)
	}
	secret = rand.Text() + rand.Text()
	return secret, h.writeInvitation(secret, i)
}

func (h *Home) writeInvitation(secret string, i Invitation) error {
	if err := writeJSON(h.invitationFile(secret), i, secretMode); err != nil {
		return fmt.Errorf("write invitation: %w", err)
	}
	return nil
}

// Invitation returns the invitation for a secret, unless it has expired or was used.
func (h *Home) Invitation(secret string, at events.Instant) (i Invitation, ok bool) {
	text, err := os.ReadFile(h.invitationFile(secret))
	if err != nil || json.Unmarshal(text, &i) != nil {
		return i, false
	}
	if at >= i.Until {
		// If the removal fails, the next lookup retries it.
		_ = removeFile(h.invitationFile(secret))
		return i, false
	}
	return i, true
}

// UseInvitation consumes an invitation and passes it to the callback. If the callback fails, the
// invitation is restored.
func (h *Home) UseInvitation(secret string, at events.Instant, use func(Invitation) error) error {
	i, ok := h.Invitation(secret, at)
	if !ok || os.Remove(h.invitationFile(secret)) != nil { // only one concurrent caller succeeds
		return errors.New("the invitation has already been used or is more than an hour old")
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

// A LostPasskey identifies a passkey that the owner wants removed.
type LostPasskey struct {
	User events.Actor `json:"user"`
	ID   string       `json:"credential_id"`
	events.Attribution
}

// LosePasskey queues a lost passkey for removal. The node records the removal in the log as soon as
// it can.
func (h *Home) LosePasskey(p LostPasskey) error {
	return h.Rebase(func(b *Basis) { b.LostPasskeys = append(b.LostPasskeys[:len(b.LostPasskeys):len(b.LostPasskeys)], p) })
}
