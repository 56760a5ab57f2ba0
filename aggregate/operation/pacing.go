package operation

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"cel.dev/cel-go/common/types"
)

// A Rate limits an operation to Count sends per period. The zero Rate means no limit.
type Rate struct {
	Count int64
	Per   time.Duration // a second, a minute or an hour
}

var rateUnits = map[string]time.Duration{"s": time.Second, "m": time.Minute, "h": time.Hour}

// Interval returns the time between two evenly spaced sends, rounded up. It returns zero if there
// is no rate limit.
func (r Rate) Interval() time.Duration {
	if r.Count == 0 {
		return 0
	}
	return (r.Per + time.Duration(r.Count) - 1) / time.Duration(r.Count)
}

// String returns the rate in the syntax of an operation file, or "" if there is no limit.
func (r Rate) String() string {
	for unit, per := range rateUnits {
		if per == r.Per {
			return strconv.FormatInt(r.Count, 10) + "/" + unit
		}
	}
	return ""
}

const (
	keepTryingHoldAfter  = 5
	maxPauseAfterUnknown = 1_000_000
	maxHoldAfter         = 1000 // the ledger's head stores a position for each of these sends
)

var rateSyntax = regexp.MustCompile(`^([1-9][0-9]{0,8})/([smh])$`)

func (c *compiler) parseRate(n *node) Rate {
	if n == nil {
		return Rate{}
	}
	m := rateSyntax.FindStringSubmatch(n.text)
	if m == nil {
		c.errorf(n, "must be a whole number of sends per second, minute or hour, such as 25/s, 100/m or 500/h")
		return Rate{}
	}
	// cannot fail, because the pattern allows at most nine digits
	count, _ := strconv.ParseInt(m[1], 10, 64)
	return Rate{count, rateUnits[m[2]]}
}

// A ResourcePacing limits the sends to each resource of an operation. A zero field sets no limit.
type ResourcePacing struct {
	Rate        Rate
	Concurrency int
}

func (c *compiler) parseResourcePacing(n *node) *ResourcePacing {
	if n == nil {
		return nil
	}
	s := c.parseSection(n, "rate", "concurrency")
	return &ResourcePacing{Rate: c.parseRate(s.get("rate")), Concurrency: int(c.parseIntValue(s.get("concurrency"), 1, maxConcurrency, 0))}
}

func (c *compiler) parsePacing(out *Contract, s section) {
	out.Rate, out.PerResource = c.parseRate(s.get("rate")), c.parseResourcePacing(s.get("per_resource"))
	out.PauseAfterUnknown = c.parseIntValue(s.get("pause_after_unknown"), 1, maxPauseAfterUnknown, 0)
	out.HoldAfter = c.parseIntValue(s.get("hold_after"), 1, maxHoldAfter, 0)
	n := s.get("on_unreachable")
	out.WaitsIfUnreachable = c.parseEnumValue(n, "fail", "wait") == "wait"
	if out.WaitsIfUnreachable && !c.canWaitForService(out) {
		c.errorf(n, "\"wait\" requires the http, mcp or nats adapter, because no other adapter connects to the service before the "+
			"effect is claimed")
	}
	c.parseKeepTrying(out, s)
	out.hasRetryAfter = slices.ContainsFunc(out.allRules(), func(r rule) bool { return r.retryAfter != nil })
	out.paced = out.Rate.Count > 0 || out.HoldAfter > 0 || out.WaitsIfUnreachable || out.hasRetryAfter || out.PerResource != nil
}

func (c *compiler) canWaitForService(out *Contract) bool {
	if out.Kind == KindNATS {
		return c.format >= 6 && !out.Guarded
	}
	return out.Kind == KindHTTP || out.Kind == KindMCP || out.Kind == ""
}

// parseKeepTrying parses `keep_trying`, and applies the defaults that it changes.
func (c *compiler) parseKeepTrying(out *Contract, s section) {
	n := s.get("keep_trying")
	out.KeepTrying, out.setsKeepTrying = c.parseBoolValue(n), n != nil
	if !out.KeepTrying {
		return
	}
	if s.get("expires") == nil {
		c.errorf(n, "requires \"expires\", which is how long the action is worth sending; add a line such as \"expires: 24h\"")
	}
	if out.Guarded {
		c.errorf(n, "cannot be combined with \"guarded\", because only the guard that requested a call can perform it")
	}
	if s.get("on_unreachable") == nil {
		out.WaitsIfUnreachable = c.canWaitForService(out)
	}
	if out.HoldAfter == 0 {
		out.HoldAfter = keepTryingHoldAfter
	}
}

// CouldKeepTrying reports whether `keep_trying` suits the operation, and its author has not decided.
func (c *Contract) CouldKeepTrying() bool {
	return !c.setsKeepTrying && !c.ReadOnly && !c.Guarded && c.Kind != KindCaller && !c.MayOverwrite()
}

// HonorsRetryAfter reports whether the operation is paced, so that a Retry-After header delays its
// subsequent sends on all nodes.
func (c *Contract) HonorsRetryAfter() bool { return c.paced }

// MaxRetryAfter is the longest delay that a service can request with a Retry-After header.
const MaxRetryAfter = 10 * time.Minute

// RetryAfter returns the delay that a 429 or 503 response requests, capped at [MaxRetryAfter]. It
// returns zero for any other status, and if the Retry-After header is missing, malformed or in the
// past.
//
// A date is interpreted relative to the response's Date header, if present, because the service's
// clock may differ from the local clock.
func (r Response) RetryAfter(now time.Time) time.Duration {
	if r.Status != 429 && r.Status != 503 {
		return 0
	}
	return r.parseRetryAfter(now)
}

func (r Response) parseRetryAfter(now time.Time) time.Duration {
	value := strings.TrimSpace(r.Headers["retry-after"])
	if delaySecondsPattern.MatchString(value) {
		seconds, _ := strconv.ParseFloat(value, 64) // +Inf if it is out of range
		return time.Duration(min(seconds, MaxRetryAfter.Seconds()) * float64(time.Second))
	}
	until, ok := parseHTTPDate(value)
	if !ok {
		return 0
	}
	return r.delayUntil(until, now)
}

// RetryAfter returns the longer of the delays that the rule's `retry_after` and the response's
// Retry-After header request, capped at [MaxRetryAfter]. The verdict must be the one for r.
//
// If the contract uses `retry_after`, the header also counts in a 403 response, even if no rule
// matches it, because such services throttle with that status.
func (v Verdict) RetryAfter(r Response, now time.Time) time.Duration {
	var delay time.Duration
	switch after := v.retryAfter.(type) {
	case types.Duration:
		delay = min(after.Duration, MaxRetryAfter)
	case types.Timestamp:
		delay = r.delayUntil(after.Time, now)
	}
	if v.delaysIfForbidden {
		return max(delay, r.parseRetryAfter(now))
	}
	return max(delay, r.RetryAfter(now))
}

// delayUntil returns the capped delay until a time on the service's clock.
func (r Response) delayUntil(until, now time.Time) time.Duration {
	if date, ok := parseHTTPDate(r.Headers["date"]); ok {
		now = date
	}
	return max(0, min(until.Sub(now), MaxRetryAfter))
}

// delaySecondsPattern matches a Retry-After value that is given in seconds. It accepts fractional
// values because Shopify sends them, even though RFC 9110 does not allow them.
var delaySecondsPattern = regexp.MustCompile(`^[0-9]+(\.[0-9]+)?$`)

// parseHTTPDate parses a date in any of the three formats defined in RFC 9110, section 5.6.7.
func parseHTTPDate(value string) (time.Time, bool) {
	for _, layout := range []string{"Mon, 02 Jan 2006 15:04:05 GMT", "Monday, 02-Jan-06 15:04:05 GMT", time.ANSIC} {
		if t, err := time.Parse(layout, value); err == nil {
			return t, true
		}
	}
	return time.Time{}, false
}
