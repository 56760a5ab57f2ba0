package remote

import (
	"net/http"
	"regexp"
	"strconv"
)

// scopesPattern matches scopes that are plain enough to show to the agent.
var scopesPattern = regexp.MustCompile(`^[\w:/.* -]{1,200}$`)

func asksForScope(resp *http.Response) bool {
	return challengeParam(resp.Header.Values("WWW-Authenticate"), "error") == "insufficient_scope"
}

// handleMissingScope describes a request that the server did not authorize (RFC 6750, section 3.1),
// and starts a sign-in if that can add the scope.
//
// The request was not performed, because a server must send that challenge before it runs the tool.
func (s *Server) handleMissingScope(c *call, resp *http.Response) error {
	e := &statusError{status: resp.StatusCode, lacksScope: true, advice: "the token lacks a scope"}
	if scopes := challengeParam(resp.Header.Values("WWW-Authenticate"), "scope"); scopesPattern.MatchString(scopes) {
		e.advice = "the call needs the scope " + strconv.Quote(scopes)
	}
	switch a := s.account; {
	case a == nil:
		e.advice += "; the user must put a token that has it in the server's entry"
	case len(a.Client.Scopes) > 0:
		e.advice += "; the user must add it to --oauth-scope in the server's entry"
	case a.noteRejection(resp):
		e.advice += "; guard asks the user to sign in for it, in the browser or with the link in the MCP client's log for this server"
		e.isCurable = true
		if !c.isRepeatable() { // otherwise its next attempt signs in
			a.startRenewal(withSignIn)
		}
	default:
		e.advice += "; the last sign-in did not grant it; to sign in again, the user deletes " + a.file
	}
	return e
}
