package operation

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"cel.dev/cel-go/common/types"

	"github.com/effectd/effectd/events"
)

// MaxPages is the maximum number of pages that one reconciliation attempt reads.
const MaxPages = 20

// A Finding is the result of [Contract.RunQuery].
type Finding struct {
	Response Response // the last page that was read
	Verdict  Verdict
	Matched  bool // whether Verdict is conclusive
	Pages    int  // the number of pages that were read
	IsCached bool // a cache has marked one of those pages as stored (invariant O18)
}

// RunQuery calls `send` to send the reconciliation query. It then follows `reconcile.query.next`
// from page to page, until either a rule finds the effect or there are no more pages. It concludes
// that the effect is absent only if every page proves this (invariant O13). A failure that may be an
// earlier attempt's is the result only if no other page shows more of the action.
//
// Errors from [Contract.HTTPQuery] and from `send` are returned unchanged.
func (c *Contract) RunQuery(in Input, send func(Call) (Response, error)) (Finding, error) {
	isCached := false
	f, err := c.readPages(in, func(call Call) (Response, error) {
		page, err := send(call)
		isCached = isCached || page.isCached()
		return page, err
	})
	f.IsCached = isCached
	return f, err
}

func (c *Contract) readPages(in Input, send func(Call) (Response, error)) (Finding, error) {
	call, err := c.HTTPQuery(in)
	if err != nil {
		return Finding{}, err
	}
	var f Finding
	var inconclusivePages []Finding // pages that do not rule out the effect
	var failure *Finding            // the weightiest that may be an earlier attempt's
	var final *Finding              // the weightiest absence without `retry`, which may be an unnamed record
	for {
		response, err := send(call)
		if err != nil {
			return Finding{Response: f.Response, Pages: f.Pages}, err
		}
		f.Response = response
		f.Pages++
		v := c.newResponseScope(response, in)
		f.Verdict, f.Matched = c.matchQuery(v)
		// A 404 for a later page means that the cursor is invalid, not that the effect is absent.
		isBadPage := f.Pages > 1 && !response.isSuccess()
		isFound := f.Matched && !f.Verdict.claimsAbsence()
		if f.Verdict.isFailure() && isBadPage {
			isFound = false
		}
		// What an unsafe rule has found may be the effect, so no other page can show that it is absent.
		f.Verdict, f.Matched = c.distrust(f.Verdict, f.Matched, in)
		if isFound && v.mayShowEarlierAttempt(f.Verdict) {
			failure = f.orWeightier(failure)
		} else if isFound || f.Verdict.Aborted {
			return f, nil
		}
		if !f.Matched || isBadPage {
			inconclusivePages = append(inconclusivePages, f)
		} else if f.Verdict.isFailure() && !f.Verdict.Retry {
			final = f.orWeightier(final)
		}
		next, err := c.nextPage(call.URL, v)
		switch {
		case err != nil:
			return f.markInconclusive(err.Error()), nil
		case next == "":
			for _, page := range inconclusivePages {
				if page.Pages == f.Pages || !c.wouldProveAbsenceIfLastPage(page.Response, v) {
					return f.markInconclusive(page.describeInconclusivePage()), nil
				}
			}
			pages := f.Pages
			if failure != nil {
				f = *failure
			}
			if final != nil && final.Verdict.weight() > f.Verdict.weight() {
				f = *final
			}
			f.Pages = pages
			return f, nil
		case f.Pages == MaxPages:
			problem := "the effect was not found"
			if failure != nil {
				problem = "only a record that may be an earlier attempt's was found"
			}
			return f.markInconclusive(fmt.Sprintf("%s in the first %d pages of results, and more pages "+
				"remain; narrow the query, for example by filtering on sent_at", problem, MaxPages)), nil
		}
		call.URL = next
	}
}

// orWeightier returns f, unless the earlier finding, which may be nil, shows at least as much of the action.
func (f Finding) orWeightier(earlier *Finding) *Finding {
	if earlier != nil && earlier.Verdict.weight() >= f.Verdict.weight() {
		return earlier
	}
	return &f
}

// describeInconclusivePage returns a message explaining that the page in f does not prove that the
// effect is absent.
func (f Finding) describeInconclusivePage() string {
	doubt := fmt.Sprintf("page %d of the query results (status %d) does not prove that the effect is absent", f.Pages, f.Response.Status)
	if f.Verdict.Nameless != "" || f.Verdict.Incomplete != "" {
		doubt += ": " + f.Verdict.NoMatch()
	}
	return doubt
}

// wouldProveAbsenceIfLastPage reports whether the rules would conclude that the effect is absent if
// `page`, an earlier page of the results, had been the last one. This allows a `not_found` rule to
// test a pagination field such as `has_more`, which indicates the end of the list only on the last
// page.
//
// To make the earlier page look like the last one, the function copies into it the headers and
// scalar fields that `reconcile.query.next` reads. It leaves all other fields unchanged, so the
// rules still see the earlier page's own items.
func (c *Contract) wouldProveAbsenceIfLastPage(page Response, last *scope) bool {
	headers := map[string]string{}
	maps.Copy(headers, page.Headers)
	page.Headers = headers
	v := c.newResponseScope(page, last.Input)
	for _, use := range c.Reconcile.query.next.uses {
		switch path := use.path; {
		case len(path) < 2 || path[0] != "response":
		case path[1] == "links":
			copyEntry(headers, last.response.Headers, "link")
		case len(path) == 2:
		case path[1] == "headers":
			copyEntry(headers, last.response.Headers, path[2])
		case path[1] == "json" || path[1] == "xml":
			to, _, _ := v.response.resolve("response." + path[1])
			from, _, _ := last.response.resolve("response." + path[1])
			copyScalar(to, from, path[2:])
		}
	}
	verdict, ok := c.matchQuery(v)
	verdict, ok = c.distrust(verdict, ok, last.Input)
	return ok && verdict.claimsAbsence()
}

// copyScalar copies the field at `path` from one parsed body to another. It never overwrites a list
// or a map.
func copyScalar(to, from any, path []string) {
	target, ok := to.(map[string]any)
	if !ok {
		return
	}
	source, _ := from.(map[string]any)
	if len(path) > 1 {
		copyScalar(target[path[0]], source[path[0]], path[1:])
		return
	}
	switch target[path[0]].(type) {
	case []any, map[string]any:
	default:
		copyEntry(target, source, path[0])
	}
}

// copyEntry copies the entry with the given key from one map to another. If the source does not
// contain the key, the key is deleted from the destination.
func copyEntry[V any](to, from map[string]V, key string) {
	if value, ok := from[key]; ok {
		to[key] = value
	} else {
		delete(to, key)
	}
}

// markInconclusive returns a copy of f that has no verdict, and that records why the query was
// inconclusive. If the query returned only one page and no rule matched it, f is returned
// unchanged.
func (f Finding) markInconclusive(reason string) Finding {
	if f.Matched || f.Pages > 1 {
		f.Verdict, f.Matched = Verdict{Incomplete: reason}, false
	}
	return f
}

// claimsAbsence reports whether the verdict could be based on a failure to find the effect.
func (v Verdict) claimsAbsence() bool { return v.NotFound || v.NoRecord || v.isUnnamedRefusal() }

// isUnnamedRefusal reports whether the verdict is `no_effect` without the provider reference that would show
// that the rule found the service's record.
func (v Verdict) isUnnamedRefusal() bool {
	return v.Outcome == events.OutcomeNoEffect && v.ProviderRef == ""
}

var errPagesRemain = errors.New("the effect is not on this page of the results, and more pages remain")

// nextPage returns the URL of the next page, or "" if the current page is the last one. If it
// returns an error, the caller must assume that there could be more pages. Error messages never
// include content from the response.
func (c *Contract) nextPage(current string, v *scope) (string, error) {
	q := c.Reconcile.query
	if q.next == nil {
		if marker := v.response.findPageMarker(); marker != "" {
			return "", fmt.Errorf("%w (the response has %s); set reconcile.query.next in a new version of the operation, and "+
				"settle this effect from the service's records", errPagesRemain, marker)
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
	if text == "" || len(text) > maxRenderedBytes || err != nil || baseErr != nil ||
		strings.ContainsFunc(string(text), func(r rune) bool { return r <= ' ' || r >= 0x7f }) {
		return "", errors.New("reconcile.query.next does not evaluate to a URL or null, so more pages may remain")
	}
	next = base.ResolveReference(next)
	if next.User != nil || next.Opaque != "" || formatOrigin(next.Scheme, next.Host) != q.origin() {
		return "", errors.New("reconcile.query.next evaluates to a URL outside the query's origin, so the next page was not fetched")
	}
	next.Host, next.Fragment, next.RawFragment = q.host, "", ""
	return next.String(), nil
}

// The usual names of the members by which a response says that more pages remain, if they are true or not empty.
var (
	pageFlagPattern   = regexp.MustCompile(`(?i)^(has_?(more|next(_?page)?)|(is_?)?truncated)$`)
	pageCursorPattern = regexp.MustCompile(`(?i)^(@odata\.)?next_?(page|cursor|link|token|ur[il]|page_?(token|ur[il]))?$`)
)

// findPageMarker describes the part of a response which says that more pages remain, or returns "".
func (r *responseVars) findPageMarker() string {
	if _, more := parseLinks(r.Headers["link"])["next"]; more {
		return `a Link header with rel="next"`
	}
	body, _ := decodeLenient(r.Body)
	return cmp.Or(findPageMember(body), findPageMember(r.xml.value))
}

// findPageMember searches an object and the objects in it, but no item of a list, whose own lists may have pages.
func findPageMember(value any) string {
	object, _ := value.(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(object)) {
		text, _ := object[name].(string)
		number, _ := object[name].(int64)
		isTrue, isCursor := object[name] == true || text == "true", text != "" || number > 0
		if isTrue && pageFlagPattern.MatchString(name) || isCursor && pageCursorPattern.MatchString(name) {
			return "the member " + name
		}
		if marker := findPageMember(object[name]); marker != "" {
			return marker
		}
	}
	return ""
}

// parseLinks returns the targets of a Link header (RFC 8288), keyed by lower-case relation type. If
// a type occurs more than once, the first link wins.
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
	return filterValidHeaders(links)
}

// splitUnquoted splits s at each separator that is not enclosed in double quotes or angle brackets.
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
