package operation

import (
	"slices"
	"strings"
	"unicode"
)

// This file keeps an HTTP cache from answering in the service's place (invariant O18). A cache may store a 404
// although the service has not asked for that, and repeat it after the action has appeared.

// withoutCache returns the call with the headers that forbid a stored response. Caches of HTTP/1.0 know only
// the second.
func (c Call) withoutCache() Call {
	for _, name := range []string{"Cache-Control", "Pragma"} {
		i := slices.IndexFunc(c.Header, func(h [2]string) bool { return strings.EqualFold(h[0], name) })
		if i < 0 {
			c.Header = append(c.Header, [2]string{name, "no-cache"})
		} else if own := c.Header[i][1]; !strings.Contains(own, "no-cache") {
			c.Header[i][1] = "no-cache, " + own
		}
	}
	return c
}

// isCached reports whether a cache has marked the response as one that it had stored. Many ignore the
// request's headers. An `Age` that is not a number counts as positive (RFC 9111, section 5.1).
func (r Response) isCached() bool {
	if strings.Trim(r.Headers["age"]+r.Headers["x-cache-hits"], "0, ") != "" {
		return true
	}
	for name, value := range r.Headers { // such as Cache-Status, X-Cache and CF-Cache-Status
		if !strings.HasSuffix(name, "cache") && !strings.HasSuffix(name, "cache-status") {
			continue
		}
		words := strings.FieldsFunc(strings.ToLower(value), func(c rune) bool { return !unicode.IsLetter(c) && c != '=' })
		if slices.ContainsFunc(words, func(w string) bool { return w == "hit" || w == "stale" || w == "updating" }) {
			return true
		}
	}
	return false
}

// QueryURLNamesEffect reports whether the query's URL has the effect's key or ID, so that no cache can have an
// answer for it from before the first send.
func (c *Contract) QueryURLNamesEffect() bool {
	if c.Reconcile == nil || c.Reconcile.query == nil {
		return false
	}
	url := c.Reconcile.query.url
	return url.readsPath("idempotency_key") || url.readsPath("effect_id")
}

// actsByGet reports whether the contract's own request has an effect, although a cache may answer it.
func (c *Contract) actsByGet() bool { return c.send != nil && c.send.method == "GET" && !c.ReadOnly }

// classifySend is [Contract.match] for the response to a send or a resubmission.
func (c *Contract) classifySend(rules []rule, r Response, in Input) (Verdict, bool) {
	if c.actsByGet() && r.isCached() {
		return Verdict{Incomplete: "the response came from a cache, so it proves nothing about this request"}, false
	}
	verdict, ok := c.match(rules, c.newResponseScope(r, in))
	return c.distrust(verdict, ok, in)
}
