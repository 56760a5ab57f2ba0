package console_test

import (
	"net/http"
	"strings"
	"testing"
)

// Pages contain links to themselves. An escaped slash in the request path must not turn such a link
// into a link to another site.
func TestEscapedSlashCannotRedirectToAnotherSite(t *testing.T) {
	t.Parallel()
	const path = "/%2Felsewhere.example"
	w := newFixture(t)
	status, text := (&browser{fixture: w}).send(http.MethodGet, path, nil, "Sec-Fetch-Site", "cross-site", "Sec-Fetch-Mode", "navigate")
	checkResponse(t, "cross-site navigation", status, http.StatusOK, text, `content="0; url=/"`)

	b := w.newSignedInBrowser("auditor")
	if status, _ := b.get(path + "?at=1s"); status != http.StatusSeeOther || b.location != "/" {
		t.Errorf("a relative time: status %d, redirect to %q", status, b.location)
	}
	if _, text := b.get(path + "?at=2"); strings.Contains(text, `="//elsewhere`) {
		t.Errorf("a past state links to another site:\n%s", text)
	}
}
