package operation

import (
	"maps"
	"slices"

	"github.com/effectd/effectd/events"
)

// maxRotating limits the number of rotating secrets for which every combination of current and
// previous values is tried.
const maxRotating = 10

// HoldBound returns the secret values that match the fingerprint bound, which comes from a permit
// or a claim. Each secret has either its current value or its previous value, which secret returns
// for NAME.previous or NAME_PREVIOUS. A secret that the fingerprint does not cover has its current
// value. If bound is empty, all secrets do.
//
// If no combination matches, HoldBound returns the current values and false.
//
// NAME_PREVIOUS is not a previous value if it is itself a declared secret, either in this contract
// or, according to declared, in another contract. The function declared may be nil.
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
	// Subsets come in ascending order, so the first match changes no secret unnecessarily.
	for _, subset := range subsets(len(rotating)) {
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

// subsets returns the non-empty subsets of n items as bit masks. For more than maxRotating items it
// returns only each single item and the whole set.
func subsets(n int) (masks []uint64) {
	if n > maxRotating {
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
