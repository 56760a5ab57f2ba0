package operation

import (
	"errors"
	"fmt"
	"net/url"
	"strings"

	"cel.dev/cel-go/common/types"

	"github.com/effectd/effectd/events"
)

// MaxPages is the number of pages that one reconciliation attempt reads at most.
const MaxPages = 20

// A Finding is the result of [Contract.RunQuery].
type Finding struct {
	Response Response // the last page that was read
	Verdict  Verdict
	Matched  bool // whether Verdict proves anything
	Pages    int  // the number of pages that were read
}

// RunQuery sends the reconciling query through ask, and follows reconcile.query.next until a rule
// finds the effect or the pages end. It concludes that the effect is absent only if every page says
// so (O13). An error from [Contract.HTTPQuery] or from ask is returned unchanged.
func (c *Contract) RunQuery(in Input, ask func(Call) (Response, error)) (Finding, error) {
	call, err := c.HTTPQuery(in)
	if err != nil {
		return Finding{}, err
	}
	var f Finding
	var doubt string // why an earlier page may hold the effect
	for {
		response, err := ask(call)
		if err != nil {
			return Finding{Response: f.Response, Pages: f.Pages}, err
		}
		f.Response = response
		f.Pages++
		v := c.responseScope(response, in)
		f.Verdict, f.Matched = c.match(c.Reconcile.rules, v)
		if f.Matched && !f.Verdict.claimsAbsence() {
			return f, nil
		}
		// A 404 for a later page is about the cursor, not about the effect.
		if doubt == "" && (!f.Matched || f.Pages > 1 && !response.isSuccess()) {
			doubt = fmt.Sprintf("page %d (status %d) does not show that the effect is absent", f.Pages, response.Status)
			if f.Verdict.Nameless != "" {
				doubt += ": " + f.Verdict.NoMatch()
			}
		}
		next, err := c.nextPage(call.URL, v)
		switch {
		case err != nil:
			return f.inconclusive(err.Error()), nil
		case next == "" && doubt != "":
			return f.inconclusive(doubt), nil
		case next == "":
			return f, nil
		case f.Pages == MaxPages:
			return f.inconclusive(fmt.Sprintf("the effect is not on the first %d pages, and more remain; narrow the query, for example with sent_at", MaxPages)), nil
		}
		call.URL = next
	}
}

// inconclusive withdraws the verdict. A single page that no rule matches needs no other reason.
func (f Finding) inconclusive(reason string) Finding {
	if f.Matched || f.Pages > 1 {
		f.Verdict, f.Matched = Verdict{Incomplete: reason}, false
	}
	return f
}

// claimsAbsence reports whether the verdict may rest on not seeing the effect. A no_effect rule
// with a provider_ref has found the service's record of it.
func (v Verdict) claimsAbsence() bool {
	return v.NotFound || v.Outcome == events.OutcomeNoEffect && v.ProviderRef == ""
}

var errPagesRemain = errors.New("the effect is not on this page, and more pages remain")

// nextPage returns the URL of the page after the one that was read from current, or "" if that was
// the last. After an error, more pages may remain. Errors never quote the response.
func (c *Contract) nextPage(current string, v *scope) (string, error) {
	q := c.Reconcile.query
	if q.next == nil {
		if _, more := parseLinks(v.response.Headers["link"])["next"]; more {
			return "", fmt.Errorf(`%w (Link: rel="next"); set reconcile.query.next in a new version of the operation`, errPagesRemain)
		}
		return "", nil
	}
	if !v.response.isSuccess() {
		return "", nil
	}
	value, err := q.next.eval(v)
	if err != nil {
		return "", errors.New("reconcile.query.next cannot be computed from the response, so more pages may remain")
	}
	if value == types.NullValue {
		return "", nil
	}
	text, _ := value.(types.String)
	base, baseErr := url.Parse(current)
	next, err := url.Parse(string(text))
	if text == "" || len(text) > maxRendered || err != nil || baseErr != nil ||
		strings.ContainsFunc(string(text), func(r rune) bool { return r <= ' ' || r >= 0x7f }) {
		return "", errors.New("reconcile.query.next gives neither a URL nor null, so more pages may remain")
	}
	next = base.ResolveReference(next)
	if next.User != nil || next.Opaque != "" || origin(next.Scheme, next.Host) != q.origin() {
		return "", errors.New("reconcile.query.next gives a URL outside of the query's origin, which was not read")
	}
	next.Host, next.Fragment, next.RawFragment = q.host, "", ""
	return next.String(), nil
}

// parseLinks returns the targets of a Link header (RFC 8288) by lower-case relation type. If a type
// occurs twice, the first link counts.
func parseLinks(header string) map[string]string {
	links := map[string]string{}
	for _, link := range splitUnquoted(header, ',') {
		params := splitUnquoted(link, ';')
		target := strings.Trim(params[0], "<> \t")
		for _, param := range params[1:] {
			name, value, _ := strings.Cut(param, "=")
			if !strings.EqualFold(strings.TrimSpace(name), "rel") {
				continue
			}
			for rel := range strings.FieldsSeq(strings.ToLower(strings.Trim(value, "\"' \t"))) {
				if _, seen := links[rel]; !seen {
					links[rel] = target
				}
			}
		}
	}
	return validHeaders(links)
}

// splitUnquoted splits s at each separator that is outside of "…" and <…>.
func splitUnquoted(s string, separator byte) (parts []string) {
	var closer byte
	start := 0
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case closer == '"' && c == '\\':
			i++
		case closer != 0:
			if c == closer {
				closer = 0
			}
		case c == '"':
			closer = '"'
		case c == '<':
			closer = '>'
		case c == separator:
			parts, start = append(parts, s[start:i]), i+1
		}
	}
	return append(parts, s[start:])
}
