package operation

import (
	"maps"
	"slices"

	"github.com/effectd/effectd/events"
)

// maxRotatingSecrets limits the number of rotating secrets for which every combination of current
// and previous values is tried.
const maxRotatingSecrets = 10

// HoldBound returns the secret values that match the fingerprint in a permit or a claim. For each
// secret, it tries the current value and the previous value, which is looked up as NAME.previous or
// NAME_PREVIOUS. Secrets that the fingerprint does not cover keep their current values. If the
// fingerprint is empty, all secrets keep their current values.
//
// If no combination matches, HoldBound returns the current values and false.
//
// NAME_PREVIOUS is not treated as a previous value if it is itself a declared secret. The optional
// `declared` callback reports whether another contract declares a given name.
func (c *Contract) HoldBound(key []byte, bound events.Digest, secret func(name string) (string, bool), declared func(name string) bool) (Held, bool) {
	matches := func(h Held) bool { return c.Fingerprint(key, h.Value) == bound || c.Credential(h.Value) == bound }
	current := c.Hold(secret)
	if bound == "" || matches(current) {
		return current, true
	}
	var rotating [][2]string // name and previous value
	for _, name := range c.Secrets {
		value, ok := secret(name + ".previous")
		if env := name + "_PREVIOUS"; !ok && !slices.Contains(c.Secrets, env) && (declared == nil || !declared(env)) {
			value, ok = secret(env)
		}
		if now, present := current[name]; ok && (!present || now != value) {
			rotating = append(rotating, [2]string{name, value})
		}
	}
	// Subsets are tried in ascending order, so the first match uses a previous value only where
	// necessary.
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

// nonEmptySubsets returns the non-empty subsets of n items as bit masks. For more than
// maxRotatingSecrets items it returns only each single item and the whole set.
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
