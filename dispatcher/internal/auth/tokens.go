package auth

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/effectd/effectd/dispatcher/httpcall"
)

const (
	// renewalMargin is how long before its expiry a token is renewed. For a short-lived token the
	// margin is half of its lifetime.
	renewalMargin = time.Minute
	// maxRecentTokens is the number of recent tokens that are remembered so that they can be
	// redacted from responses.
	maxRecentTokens = 8
)

// A TokenSource fetches and caches access tokens for a single credential (invariant A3). It is safe
// for concurrent use.
type TokenSource struct {
	grant    OAuth
	client   *httpcall.Client
	fetching chan struct{} // used as a mutex that callers can stop waiting for

	mu      sync.Mutex
	recent  []string  // recently fetched tokens; the last one is the cached token, if any
	renewAt time.Time // zero if no token is cached
}

// NewTokenSource returns a TokenSource that uses client to connect to the token endpoint.
func NewTokenSource(grant OAuth, client *httpcall.Client) *TokenSource {
	return &TokenSource{grant: grant, client: client, fetching: make(chan struct{}, 1)}
}

// Token returns the cached token, or fetches a new token before opts.Deadline. Concurrent callers
// share a single fetched token.
func (s *TokenSource) Token(ctx context.Context, opts httpcall.Options) (string, error) {
	if token, ok := s.cachedToken(opts.Now()); ok {
		return token, nil
	}
	ctx, cancel := context.WithDeadline(ctx, opts.Deadline)
	defer cancel()
	select {
	case s.fetching <- struct{}{}:
		defer func() { <-s.fetching }()
	case <-ctx.Done():
		return "", errors.New("fetch the OAuth token: an earlier request to the token endpoint is still in flight")
	}
	began := opts.Now()
	if token, ok := s.cachedToken(began); ok {
		return token, nil
	}
	opts.Client = s.client
	token, lifetime, err := s.grant.fetchToken(ctx, opts)
	if err != nil {
		return "", err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recent = append(s.recent[max(0, len(s.recent)+1-maxRecentTokens):], token)
	s.renewAt = began.Add(lifetime - min(renewalMargin, lifetime/2))
	return token, nil
}

func (s *TokenSource) cachedToken(now time.Time) (string, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !now.Before(s.renewAt) {
		return "", false
	}
	return s.recent[len(s.recent)-1], true
}

// Drop evicts a token that the service rejected. It does nothing if a newer token is cached.
func (s *TokenSource) Drop(token string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.recent); n > 0 && s.recent[n-1] == token {
		s.renewAt = time.Time{}
	}
}

// Recent returns the most recently fetched tokens so that the caller can redact them from
// responses. The list includes tokens that have been evicted, because a response could still echo
// them.
func (s *TokenSource) Recent() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.recent)
}
