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

// Invited is who may register a passkey by a link.
type Invited struct {
	User events.Actor
	Role events.Role
	By   string // who invited, in words
}

// registrar has passkeys registered.
type registrar interface {
	// Invited is whom the secret of a link is for. It uses nothing up.
	Invited(secret string) (Invited, bool)
	// Register uses the link up, and returns when State has the passkey.
	Register(ctx context.Context, secret string, p events.Passkey) error
}

const invitationOver = "This invitation was used already, is older than an hour, or was made on another node. Ask the owner of the ledger for another one."

// invitation is the page on which a passkey is registered.
type invitation struct {
	Invited
	Ledger    events.LedgerID
	Statement string // that the device is asked with
	Link      string
	Origin    string // on which the passkey will sign
	Unnamed   bool   // browsers register none for an IP address
	// Handle is hashed to the user handle. A device keeps one passkey for each host name and user
	// handle, so the handle differs between ledgers, users and origins.
	Handle string
	// Existing lists the user's passkeys for this origin, which a device must not replace.
	Existing []string
}

// invited shows what a link is for (C3).
func (s *Console) invited(w http.ResponseWriter, r *http.Request) {
	link := r.PathValue("link")
	who, ok := s.node.Invited(link)
	if !ok {
		s.signedOut(w, http.StatusGone, invitationOver)
		return
	}
	here, state := s.origin(r), s.node.State()
	user, _ := state.User(who.User)
	ledger := state.Head().LedgerID
	s.render(w, http.StatusOK, "invited", &page{Title: "Register a passkey", Body: invitation{Invited: who, Ledger: ledger, Statement: link, Link: link,
		Origin: here, Unnamed: net.ParseIP(nameOf(here)) != nil,
		Handle: strings.Join([]string{string(ledger), string(who.User), user.Identity(), here}, " "), Existing: passkeysOn(here, state.Passkeys(user))}})
}

// register keeps the passkey of who was invited, and signs the user in.
func (s *Console) register(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, mostSent)
	link := r.PathValue("link")
	p, err := policy.Registered(link, webAuthnOf(r), r.PostFormValue("public_key"), s.origin(r))
	if err == nil {
		err = s.node.Register(r.Context(), link, p)
	}
	if err != nil {
		s.signedOut(w, http.StatusBadRequest, "The passkey is not registered: "+policy.Legible(err.Error()))
		return
	}
	s.letIn(w, r, p.ID, "/approvals")
}

// letIn opens a session of the user who has a passkey.
func (s *Console) letIn(w http.ResponseWriter, r *http.Request, passkey, to string) {
	user, known := s.node.State().HolderOf(passkey)
	if !known || user.Expired(s.node.Now()) {
		s.signedOut(w, http.StatusForbidden, "The ledger knows nobody with this passkey any more.")
		return
	}
	link, ok := s.sessions.offer(endpoint.Caller{Tenant: user.Tenant, Principal: user.Principal}, passkey)
	if !ok {
		s.signedOut(w, http.StatusTooManyRequests, "Too many sign in at present: try again in a minute.")
		return
	}
	s.begin(w, r, link, to)
}

// passkeyChallenge gives a text to sign in with.
func (s *Console) passkeyChallenge(w http.ResponseWriter, r *http.Request) {
	challenge, ok := s.sessions.challenge()
	if !ok {
		http.Error(w, "too many ask to sign in at present: try again in half a minute", http.StatusTooManyRequests)
		return
	}
	answer(w, string(events.CanonicalOf(wish{V: 1, Purpose: purpose, Console: r.Host, Challenge: challenge})))
}

// signInWithPasskey opens a session of who has signed such a text.
func (s *Console) signInWithPasskey(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, mostSent)
	text, signed := r.PostFormValue("statement"), webAuthnOf(r)
	var wanted wish
	err := json.Unmarshal([]byte(text), &wanted, json.RejectUnknownMembers(true))
	if err != nil || wanted.V != 1 || wanted.Purpose != purpose || wanted.Console != r.Host || !s.sessions.signed(wanted.Challenge) {
		s.signedOut(w, http.StatusForbidden, "This took too long, or was signed for another page: sign in again.")
		return
	}
	state := s.node.State() // which the passkey may leave meanwhile
	user, known := state.HolderOf(signed.CredentialID)
	if !known {
		s.signedOut(w, http.StatusForbidden, "The ledger does not know this passkey. The owner of the ledger can invite you to register it.")
		return
	}
	has := state.Passkeys(user)
	i := slices.IndexFunc(has, func(p events.Passkey) bool { return p.ID == signed.CredentialID })
	if at := has[i].Origin; at != s.origin(r) {
		s.signedOut(w, http.StatusForbidden, "This passkey was registered on "+at+", and signs there alone. Sign in there or, if the console has moved from there, ask the owner of the ledger for another invitation.")
		return
	}
	if err := policy.VerifyPasskey(text, signed, has[i]); err != nil {
		s.signedOut(w, http.StatusForbidden, "You are not signed in: "+policy.Legible(err.Error()))
		return
	}
	s.letIn(w, r, signed.CredentialID, "/")
}

// webAuthnOf is what a form has of a passkey.
func webAuthnOf(r *http.Request) events.WebAuthn {
	return events.WebAuthn{AuthenticatorData: r.PostFormValue("authenticator_data"), ClientDataJSON: r.PostFormValue("client_data_json"),
		CredentialID: r.PostFormValue("credential_id"), Signature: r.PostFormValue("signature")}
}

// opens reports whether a session may go on that was opened by a key: the user still has it.
func (s *Console) opens(u events.User, key string) bool {
	return u.PublicKey == key || slices.ContainsFunc(s.node.State().Passkeys(u), func(p events.Passkey) bool { return p.ID == key })
}

// Passkeys are those of the user that sign on this page.
func (p *page) Passkeys() []string {
	return passkeysOn(p.origin(p.r), p.node.State().Passkeys(p.user))
}

// passkeysOn returns the ids of the passkeys that were registered on an origin.
func passkeysOn(origin string, all []events.Passkey) (ids []string) {
	for _, k := range all {
		if k.Origin == origin {
			ids = append(ids, k.ID)
		}
	}
	return ids
}

// Approves reports whether the user decides here with a passkey.
func (p *page) Approves() bool {
	return p.past == nil && p.may(wire.PermitApprove) && len(p.Passkeys()) > 0
}

// Elsewhere is where the user's passkeys sign, if they do not on this page.
func (p *page) Elsewhere() string {
	if has := p.node.State().Passkeys(p.user); len(has) > 0 && len(p.Passkeys()) == 0 {
		return has[len(has)-1].Origin
	}
	return ""
}

// Invite is the command by which the owner lets the user register a passkey here.
func (p *page) Invite() string {
	if p.user.Tenant == "main" {
		return "effectd user invite " + string(p.user.Principal)
	}
	return "effectd user invite " + string(p.user.Principal) + " --tenant " + string(p.user.Tenant)
}
