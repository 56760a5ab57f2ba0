package operation

import (
	"maps"
	"slices"

	"github.com/effectd/effectd/events"
)

// maxRotatingSecrets limits the search for the secret values that match a fingerprint. If more
// secrets than this are being rotated at once, only some combinations of their current and previous
// values are tried.
const maxRotatingSecrets = 10

// HoldBound returns the secret values that match `bound`, the fingerprint recorded in a permit or a
// claim. Because a secret might have been rotated since then, it tries both the current and the
// previous value of each secret. If no combination matches, it returns the current values and
// false.
//
// The current value is used for any secret that the fingerprint does not cover, and for every
// secret if the fingerprint is empty.
//
// The previous value of a secret is looked up as NAME.previous or NAME_PREVIOUS. However,
// NAME_PREVIOUS is ignored if it is itself a declared secret. The optional `declared` callback
// reports whether another contract declares a secret with a given name.
func (c *Contract) HoldBound(key []byte, bound events.Digest, secret func(name string) (string, bool), declared func(name string) bool) (Held, bool) {
	matches := func(h Held) bool { return c.Fingerprint(key, h.Value) == bound || c.Credential(h.Value) == bound }
	if bound == "" {
		return c.Hold(secret), true
	}
	return c.tryPreviousValues(c.Hold(secret), c.Secrets, matches, secret, declared)
}

// HoldQuery is like [Contract.HoldBound], for a [Contract.QueryFingerprint]. It returns the secrets
// in `held`, with previous values for those that only the query uses if the fingerprint requires
// them.
func (c *Contract) HoldQuery(held Held, key []byte, bound events.Digest, secret func(name string) (string, bool), declared func(name string) bool) Held {
	matches := func(h Held) bool { return bound == "" || c.QueryFingerprint(key, h.Value) == bound }
	held, _ = c.tryPreviousValues(held, c.querySecrets(), matches, secret, declared)
	return held
}

// tryPreviousValues searches for a match among the current and previous values of the named secrets.
func (c *Contract) tryPreviousValues(current Held, names []string, matches func(Held) bool, secret func(name string) (string, bool), declared func(name string) bool) (Held, bool) {
	if matches(current) {
		return current, true
	}
	var rotating [][2]string // name and previous value of each secret that is being rotated
	for _, name := range names {
		value, ok := secret(name + ".previous")
		if env := name + "_PREVIOUS"; !ok && !slices.Contains(c.Secrets, env) && (declared == nil || !declared(env)) {
			value, ok = secret(env)
		}
		if now, present := current[name]; ok && (!present || now != value) {
			rotating = append(rotating, [2]string{name, value})
		}
	}
	// Try the subsets in ascending order of their bit masks. This ensures that the first match uses
	// a secret's previous value only if it has to.
	for _, subset := range nonEmptySubsets(len(rotating)) {
		held := maps.Clone(current)
		for i, previous := range rotating {
			if subset&(1<<i) != 0 {
				held[previous[0]] = previous[1]
			}
		}
		if matches(held) {
			return held, true
		}
	}
	return current, false
}

// nonEmptySubsets returns the non-empty subsets of n items as bit masks. If n is greater than
// [maxRotatingSecrets], it returns only the single-item subsets and the full set.
func nonEmptySubsets(n int) (masks []uint64) {
	if n > maxRotatingSecrets {
		for i := range n {
			masks = append(masks, 1<<i)
		}
		return append(masks, 1<<n-1)
	}
	for mask := uint64(1); mask < 1<<n; mask++ {
		masks = append(masks, mask)
	}
	return masks
}
