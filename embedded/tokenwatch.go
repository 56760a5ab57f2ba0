package embedded

import (
	"context"
	"sync"
	"time"

	"github.com/effectd/effectd/events"
)

// A tokenWatch cancels waiting requests whose token has become invalid. One timer checks the tokens
// of all requests, so that a waiting request is never woken. The zero value is ready to use.
type tokenWatch struct {
	mu       sync.Mutex
	requests map[events.Digest]map[*context.CancelFunc]struct{}
	isArmed  bool
}

// add watches a request until the returned function is called. All calls must pass an equivalent
// isValid.
func (w *tokenWatch) add(token events.Digest, cancel context.CancelFunc, isValid func(events.Digest) bool) (remove func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.requests == nil {
		w.requests = map[events.Digest]map[*context.CancelFunc]struct{}{}
	}
	if w.requests[token] == nil {
		w.requests[token] = map[*context.CancelFunc]struct{}{}
	}
	w.requests[token][&cancel] = struct{}{}
	if !w.isArmed {
		w.isArmed = true
		time.AfterFunc(tokenCheckInterval, func() { w.check(isValid) })
	}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if delete(w.requests[token], &cancel); len(w.requests[token]) == 0 {
			delete(w.requests, token)
		}
	}
}

func (w *tokenWatch) check(isValid func(events.Digest) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for token, requests := range w.requests {
		if isValid(token) {
			continue
		}
		for cancel := range requests {
			(*cancel)()
		}
	}
	w.isArmed = len(w.requests) > 0
	if w.isArmed {
		time.AfterFunc(tokenCheckInterval, func() { w.check(isValid) })
	}
}
