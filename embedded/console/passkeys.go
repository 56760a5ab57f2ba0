package console

import (
	"context"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// Invited identifies the user who may register a passkey through an invitation link.
type Invited struct {
	User events.Actor
	Role events.Role
	By   string // description of the inviter
}

// A registrar registers passkeys.
type registrar interface {
	// Invited returns the user that an invitation is for, without consuming the invitation.
	Invited(secret string) (Invited, bool)
	// Register consumes the invitation and registers the passkey. It returns once the passkey is
	// visible in the node's state.
	Register(ctx context.Context, secret string, p events.Passkey) error
}

const invalidInvitationMessage = "This invitation has already been used, is more than an hour old, or was created on another node. Ask the " +
	"ledger's owner for a new one."

// invitation is the data for the passkey registration page.
type invitation struct {
	Invited
	Ledger    events.LedgerID
	Statement string // hashed to form the WebAuthn challenge
	Link      string
	Origin    string // the only origin where the passkey will work
	Unnamed   bool   // the host is an IP address, which WebAuthn rejects
	// Handle is the string that is hashed to form the WebAuthn user handle. A device stores only
	// one passkey for each combination of host name and user handle, so Handle must be different
	// for every ledger, user and origin.
	Handle string
	// Existing lists the user's passkeys for this origin. The device must not overwrite any of
	// them.
	Existing []string
}

// serveInvitation serves the registration page without consuming the invitation (invariant C3).
func (c *Console) serveInvitation(w http.ResponseWriter, r *http.Request) {
	link := r.PathValue("link")
	who, ok := c.node.Invited(link)
	if !ok {
		c.renderSignedOut(w, http.StatusGone, invalidInvitationMessage)
		return
	}
	here, state := c.origin(r), c.node.State()
	user, _ := state.User(who.User)
	ledger := state.Head().LedgerID
	c.render(w, http.StatusOK, "invited", &page{Title: "Register a passkey", Body: invitation{Invited: who, Ledger: ledger, Statement: link, Link: link,
		Origin: here, Unnamed: net.ParseIP(originHostname(here)) != nil,
		Handle: strings.Join([]string{string(ledger), string(who.User), user.Identity(), here}, " "), Existing: passkeysForOrigin(here, state.Passkeys(user))}})
}

// register stores the invited user's passkey and signs the user in.
func (c *Console) register(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
	link := r.PathValue("link")
	p, err := policy.Registered(link, parseWebAuthn(r), r.PostFormValue("public_key"), c.origin(r))
	if err == nil {
		err = c.node.Register(r.Context(), link, p)
	}
	if err != nil {
		c.renderSignedOut(w, http.StatusBadRequest, "The passkey was not registered: "+policy.Legible(err.Error()))
		return
	}
	c.startPasskeySession(w, r, p.ID, "/approvals")
}

// startPasskeySession starts a session for the owner of a passkey.
func (c *Console) startPasskeySession(w http.ResponseWriter, r *http.Request, passkey, to string) {
	user, known := c.node.State().HolderOf(passkey)
	if !known || user.Expired(c.node.Now()) {
		c.renderSignedOut(w, http.StatusForbidden, "This passkey no longer belongs to any user of this ledger.")
		return
	}
	link, ok := c.sessions.newSignInLink(endpoint.Caller{Tenant: user.Tenant, Principal: user.Principal}, passkey)
	if !ok {
		c.renderSignedOut(w, http.StatusTooManyRequests, "Too many sign-ins are in progress. Try again in a minute.")
		return
	}
	c.completeSignIn(w, r, link, to)
}

// servePasskeyChallenge issues a sign-in statement for a passkey to sign.
func (c *Console) servePasskeyChallenge(w http.ResponseWriter, r *http.Request) {
	challenge, ok := c.sessions.newChallenge()
	if !ok {
		http.Error(w, "too many pending sign-in requests; try again in 30 seconds", http.StatusTooManyRequests)
		return
	}
	writeJSON(w, string(events.CanonicalOf(signInStatement{V: 1, Purpose: signInPurpose, Console: r.Host, Challenge: challenge})))
}

// signInWithPasskey verifies a signed statement from servePasskeyChallenge and starts a session.
func (c *Console) signInWithPasskey(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
	text, signed := r.PostFormValue("statement"), parseWebAuthn(r)
	var statement signInStatement
	err := json.Unmarshal([]byte(text), &statement, json.RejectUnknownMembers(true))
	if err != nil || statement.V != 1 || statement.Purpose != signInPurpose || statement.Console != r.Host || !c.sessions.consumeChallenge(statement.Challenge) {
		c.renderSignedOut(w, http.StatusForbidden, "The sign-in request has expired or was signed for another site. Sign in again.")
		return
	}
	state := c.node.State() // use one snapshot, because the passkey may be removed concurrently
	user, known := state.HolderOf(signed.CredentialID)
	if !known {
		c.renderSignedOut(w, http.StatusForbidden, "This passkey is not registered with the ledger. Ask the ledger's owner for an invitation.")
		return
	}
	passkeys := state.Passkeys(user)
	i := slices.IndexFunc(passkeys, func(p events.Passkey) bool { return p.ID == signed.CredentialID })
	if at := passkeys[i].Origin; at != c.origin(r) {
		c.renderSignedOut(w, http.StatusForbidden, "This passkey was registered on "+at+" and works only there. Sign in at that address. If the console has moved, ask the ledger's owner for a new invitation.")
		return
	}
	if err := policy.VerifyPasskey(text, signed, passkeys[i]); err != nil {
		c.renderSignedOut(w, http.StatusForbidden, "Sign-in failed: "+policy.Legible(err.Error()))
		return
	}
	c.startPasskeySession(w, r, signed.CredentialID, c.takeReturnPath(w, r))
}

// parseWebAuthn reads the WebAuthn fields from a form.
func parseWebAuthn(r *http.Request) events.WebAuthn {
	return events.WebAuthn{AuthenticatorData: r.PostFormValue("authenticator_data"), ClientDataJSON: r.PostFormValue("client_data_json"),
		CredentialID: r.PostFormValue("credential_id"), Signature: r.PostFormValue("signature")}
}

// hasKey reports whether key, the public key or passkey ID with which a session was started, still
// belongs to u.
func (c *Console) hasKey(u events.User, key string) bool {
	return u.PublicKey == key || slices.ContainsFunc(c.node.State().Passkeys(u), func(p events.Passkey) bool { return p.ID == key })
}

// Passkeys returns the IDs of the user's passkeys for this origin.
func (p *page) Passkeys() []string { return p.passkeyIDs() }

func (v *userRequest) passkeyIDs() []string {
	return passkeysForOrigin(v.origin(v.r), v.node.State().Passkeys(v.user))
}

// passkeysForOrigin returns the IDs of the passkeys that were registered for an origin.
func passkeysForOrigin(origin string, all []events.Passkey) (ids []string) {
	for _, k := range all {
		if k.Origin == origin {
			ids = append(ids, k.ID)
		}
	}
	return ids
}

// Approves reports whether the user can approve effects on this page with a passkey.
func (p *page) Approves() bool {
	return p.past == nil && p.canUseVerb(wire.PermitApprove) && len(p.Passkeys()) > 0
}

// Elsewhere returns the origin of the user's most recent passkey if all of the user's passkeys were
// registered for other origins. Otherwise it returns "".
func (p *page) Elsewhere() string {
	if has := p.node.State().Passkeys(p.user); len(has) > 0 && len(p.Passkeys()) == 0 {
		return has[len(has)-1].Origin
	}
	return ""
}

// Invite returns the command that the owner runs to invite the user to register a passkey.
func (p *page) Invite() string {
	if p.user.Tenant == "main" {
		return "effectd user invite " + string(p.user.Principal)
	}
	return "effectd user invite " + string(p.user.Principal) + " --tenant " + string(p.user.Tenant)
}
