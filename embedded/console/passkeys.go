package console

import (
	"encoding/json/v2"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Invited identifies the user who may register a passkey through an invitation link.
type Invited struct {
	User events.Actor
	Role events.Role
	By   string // description of the inviter
	// SignInOnly is set if the passkey will not be able to sign statements.
	SignInOnly bool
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
	Existing      []string
	IsSSORequired bool
}

// serveInvitation serves the registration page without consuming the invitation (invariant C3).
func (c *Console) serveInvitation(w http.ResponseWriter, r *http.Request) {
	link := r.PathValue("link")
	who, ok := c.node.Invited(link)
	if !ok {
		c.renderSignedOut(w, r, http.StatusGone, invalidInvitationMessage)
		return
	}
	here, state := c.origin(r), c.node.State()
	user, _ := state.User(who.User)
	ledger := state.Head().LedgerID
	// A passkey that only signs in has its own handle, so that it does not stand in the way of one
	// that signs if the user's role changes.
	handle := []string{string(ledger), string(who.User), user.Identity(), here}
	if who.SignInOnly {
		handle = append(handle, "sign-in")
	}
	existing := slices.DeleteFunc(slices.Clone(state.Passkeys(user)), func(p events.Passkey) bool { return p.SignInOnly != who.SignInOnly })
	c.render(w, http.StatusOK, "invited", &page{Title: "Register a passkey", Body: invitation{Invited: who, Ledger: ledger, Statement: link, Link: link,
		Origin: here, Unnamed: net.ParseIP(originHostname(here)) != nil, IsSSORequired: c.isSSORequired(),
		Handle: strings.Join(handle, " "), Existing: passkeysForOrigin(here, existing)}})
}

// register stores the invited user's passkey, and signs the user in unless single sign-on is
// required. Only the invitation authorizes it, never a session.
func (c *Console) register(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
	link := r.PathValue("link")
	p, err := policy.Registered(link, parseWebAuthn(r), r.PostFormValue("public_key"), c.origin(r))
	if err == nil {
		err = c.node.Register(r.Context(), link, p)
	}
	if err != nil {
		c.renderSignedOut(w, r, http.StatusBadRequest, "The passkey was not registered: "+policy.Legible(err.Error()))
		return
	}
	switch user, _ := c.node.State().HolderOf(p.ID); {
	case c.isSSORequired():
		http.Redirect(w, r, registeredPath, http.StatusSeeOther)
	case user.Role == events.RoleAuditor:
		c.startPasskeySession(w, r, p.ID, "/")
	default:
		c.startPasskeySession(w, r, p.ID, "/approvals")
	}
}

const registeredPath = "/sign-in/registered"

// serveRegistered confirms a registration that has not signed the user in.
func (c *Console) serveRegistered(w http.ResponseWriter, _ *http.Request) {
	c.render(w, http.StatusOK, "registered", &page{Title: "Passkey registered"})
}

// startPasskeySession starts a session for the owner of a passkey.
func (c *Console) startPasskeySession(w http.ResponseWriter, r *http.Request, passkey, to string) {
	user, known := c.node.State().HolderOf(passkey)
	if !known || user.Expired(c.node.Now()) {
		c.renderSignedOut(w, r, http.StatusForbidden, "This passkey no longer belongs to any user of this ledger.")
		return
	}
	g := c.newGrant(user)
	g.Passkey = passkey
	c.openSession(w, r, g, c.sessionID(r), to)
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
	if c.isSSORequired() {
		c.renderSignedOut(w, r, http.StatusForbidden, ssoRequiredMessage)
		return
	}
	r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
	text, signed := r.PostFormValue("statement"), parseWebAuthn(r)
	var statement signInStatement
	err := json.Unmarshal([]byte(text), &statement, json.RejectUnknownMembers(true))
	if err != nil || statement.V != 1 || statement.Purpose != signInPurpose || statement.Console != r.Host || !c.sessions.consumeChallenge(statement.Challenge) {
		c.renderSignedOut(w, r, http.StatusForbidden, "The sign-in request has expired or was signed for another site. Sign in again.")
		return
	}
	state := c.node.State() // use one snapshot, because the passkey may be removed concurrently
	user, known := state.HolderOf(signed.CredentialID)
	if !known {
		c.renderSignedOut(w, r, http.StatusForbidden, "This passkey is not registered with the ledger. Ask the ledger's owner for an invitation.")
		return
	}
	passkeys := state.Passkeys(user)
	i := slices.IndexFunc(passkeys, func(p events.Passkey) bool { return p.ID == signed.CredentialID })
	if at := passkeys[i].Origin; at != c.origin(r) {
		c.renderSignedOut(w, r, http.StatusForbidden, "This passkey was registered on "+at+" and works only there. Sign in at that address. If the console has moved, ask the ledger's owner for a new invitation.")
		return
	}
	if err := policy.VerifyPasskey(text, signed, passkeys[i]); err != nil {
		c.renderSignedOut(w, r, http.StatusForbidden, "Sign-in failed: "+policy.Legible(err.Error()))
		return
	}
	c.startPasskeySession(w, r, signed.CredentialID, c.takeReturnPath(w, r))
}

// parseWebAuthn reads the WebAuthn fields from a form.
func parseWebAuthn(r *http.Request) events.WebAuthn {
	return events.WebAuthn{AuthenticatorData: r.PostFormValue("authenticator_data"), ClientDataJSON: r.PostFormValue("client_data_json"),
		CredentialID: r.PostFormValue("credential_id"), Signature: r.PostFormValue("signature")}
}

// Passkeys returns the IDs of the passkeys with which the user can sign on this origin.
func (v *userRequest) Passkeys() []string {
	return passkeysForOrigin(v.origin(v.r), v.node.State().SigningPasskeys(v.user))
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
	if has := p.node.State().SigningPasskeys(p.user); len(has) > 0 && len(p.Passkeys()) == 0 {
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
