package serverpool

import (
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
)

// resolve returns the addresses of a host and port in random order. If the lookup fails, it returns
// its argument, so that the dial reports the error.
func resolve(hostPort string) []string {
	host, port, err := net.SplitHostPort(hostPort)
	if err != nil {
		return []string{hostPort}
	}
	addresses, err := net.DefaultResolver.LookupHost(context.Background(), host)
	if err != nil || len(addresses) == 0 {
		return []string{hostPort}
	}
	for i, ip := range addresses {
		addresses[i] = net.JoinHostPort(ip, port)
	}
	rand.Shuffle(len(addresses), func(i, j int) { addresses[i], addresses[j] = addresses[j], addresses[i] })
	return addresses
}

// A dialHistory lets the addresses of a host take turns (invariant S7).
type dialHistory struct {
	mu    sync.Mutex
	turns map[string]int // when each known address was last dialed, or 0
	dials int
	tried int // the number of different addresses that were dialed
}

// order sorts the addresses, the least recently dialed first.
func (h *dialHistory) order(addresses []string) []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, a := range addresses {
		h.set(a, h.turns[a])
	}
	return slices.SortedStableFunc(slices.Values(addresses), func(a, b string) int { return h.turns[a] - h.turns[b] })
}

func (h *dialHistory) record(address string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.turns[address] == 0 {
		h.tried++
	}
	h.dials++
	h.set(address, h.dials)
}

func (h *dialHistory) set(address string, turn int) {
	if h.turns == nil {
		h.turns = map[string]int{}
	}
	h.turns[address] = turn
}

// count returns how many different addresses were dialed.
func (h *dialHistory) count() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.tried
}

func (h *dialHistory) hasUntried() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.tried < len(h.turns)
}
