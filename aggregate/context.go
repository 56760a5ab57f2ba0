package aggregate

import (
	"strconv"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// authentication describes how a caller was authenticated: by the bearer token with the given ID
// or, if the ID is empty, by the NATS server. Log formats before 4 cannot record a token.
func (s *State) authentication(tokenID string) events.Auth {
	if tokenID != "" && s.Format() >= formatWithTokens {
		return events.Auth{Source: events.AuthToken, Strength: "bearer", TokenID: tokenID}
	}
	return events.Auth{Source: events.AuthNKey, Strength: "signature"}
}

// hasOtherAuthSource reports whether a caller was authenticated in another way than when e was
// prepared. The source of an effect that was prepared before log format 4 is not known.
func (s *State) hasOtherAuthSource(e *Effect, tokenID string) bool {
	return !e.PreparedIn.Less(s.head.Format4From) && s.authentication(tokenID).Source != e.Prepared.Context.Auth.Source
}

// checkToken refuses a request whose bearer token has been revoked or has expired since the node
// checked it.
func (t *draft) checkToken(c Caller, id string) *wire.Error {
	if id == "" {
		return nil
	}
	if token, known := t.s.Token(id); !known || token.User != c.Actor() || token.Expired(t.s.wallNow(t.in.At)) {
		return wire.NewError(wire.Unauthenticated, "the token has expired or was revoked")
	}
	return nil
}

// sealContext builds an effect's sealed context. The caller's identity comes from the user list,
// and the provenance fields, such as the run ID, come from the request.
func (s *State) sealContext(u events.User, tokenID string, c wire.SealedContext) events.Context {
	ctx := events.Context{V: events.Format, Tenant: u.Tenant, Principal: u.Principal,
		Auth: s.authentication(tokenID), RunID: *c.RunID, CausalID: *c.CausalID}
	if s.Format() >= formatWithUserIDs {
		ctx.Auth.UserID = u.Identity()
	}
	for _, f := range []struct {
		to   *string
		from *string
	}{{&ctx.Service, c.Service}, {&ctx.Session, c.Session}, {&ctx.Process, c.Process}, {&ctx.HostBinding, c.HostBinding}, {&ctx.Subject, c.Subject}} {
		if f.from != nil {
			*f.to = *f.from
		}
	}
	return ctx
}

// differingContextFields returns the names of the fields in which the request's context c differs
// from the sealed context ctx. A field that is present in only one of them counts as a difference.
func differingContextFields(ctx *events.Context, c wire.SealedContext) (names []string) {
	for _, f := range []struct {
		name, sealed string
		given        *string
	}{
		{"run_id", string(ctx.RunID), (*string)(c.RunID)}, {"causal_id", string(ctx.CausalID), (*string)(c.CausalID)},
		{"service", ctx.Service, c.Service}, {"session", ctx.Session, c.Session}, {"process", ctx.Process, c.Process},
		{"host_binding", ctx.HostBinding, c.HostBinding}, {"subject", ctx.Subject, c.Subject},
	} {
		isSame := f.given == nil
		if f.sealed != "" {
			isSame = f.given != nil && *f.given == f.sealed
		}
		if !isSame {
			names = append(names, f.name)
		}
	}
	return names
}

// missingContextError returns the error for an admission without any context. Such a request claims
// no other context, so it does not end the effect. Every sealed context has a run and a step.
func missingContextError(sealedFields []string) *wire.Error {
	return wire.FieldError(wire.InvalidRequest, "run_id", "is required; the request has no context, so nothing was changed; "+
		"send it again with "+quoteFields(sealedFields)+" as they were when the effect was prepared")
}

// contextMismatchError returns the error for an admission that has ended its effect. It names the
// fields but not their values, which the caller has to prove that it knows.
func contextMismatchError(fields []string, hasOtherSource bool) *wire.Error {
	if hasOtherSource {
		fields = append(fields, "auth.source")
	}
	refusal := RefusalError(events.ReasonContextMismatch)
	refusal.Message += ", in " + quoteFields(fields)
	if hasOtherSource {
		refusal.Message += " (a key instead of a token, or the reverse)"
	}
	return refusal
}

func quoteFields(names []string) string {
	quoted := make([]string, len(names))
	for i, name := range names {
		quoted[i] = strconv.Quote(name)
	}
	return strings.Join(quoted, " and ")
}
