package notify

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"
)

const (
	postTimeout   = 10 * time.Second
	maxBackoff    = time.Minute
	maxRetryAfter = time.Hour
	// failureReportThreshold is how many posts must fail in a row before a problem is reported.
	failureReportThreshold = 2
)

// errBackoff is returned when a post is skipped because the receiver has failed recently.
var errBackoff = errors.New("the receiver failed recently; waiting before the next delivery attempt")

// A receiver posts messages to a single URL, one at a time. After a failure, the backoff applies to
// all messages, not just the one that failed (invariant N4).
type receiver struct {
	url, format string
	client      *http.Client

	posting sync.Mutex

	mu        sync.Mutex
	failures  int // consecutive failures
	cause     error
	notBefore time.Time
}

func newReceiver(to, format string) *receiver {
	return &receiver{url: to, format: format, client: &http.Client{Timeout: postTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}}
}

// remainingBackoff returns the time remaining until the next post is allowed.
func (r *receiver) remainingBackoff() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return max(0, time.Until(r.notBefore))
}

// failureCause returns the reason why posts to the receiver are failing, or nil if they are not.
func (r *receiver) failureCause() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failures < failureReportThreshold && time.Until(r.notBefore) < maxBackoff {
		return nil
	}
	return r.cause
}

// resetFailures resets the failure count but keeps the backoff.
func (r *receiver) resetFailures() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failures, r.cause = 0, nil
}

// post delivers a message. It returns errBackoff if it is too early for another attempt.
func (r *receiver) post(ctx context.Context, n *Notice) error {
	r.posting.Lock()
	defer r.posting.Unlock()
	if r.remainingBackoff() > 0 {
		return errBackoff
	}
	retryAfter, err := r.send(ctx, n)
	if err == nil {
		r.resetFailures()
	} else if ctx.Err() == nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.notBefore = time.Now().Add(max(retryAfter, min(maxBackoff, minBackoff<<min(r.failures, 10))))
		r.failures, r.cause = r.failures+1, err
	}
	return err
}

// send makes a single HTTP request to the receiver. Because the URL may contain a secret, the
// returned errors mention only its host.
func (r *receiver) send(ctx context.Context, n *Notice) (retryAfter time.Duration, err error) {
	body, headers := n.encode(r.format)
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, r.url, bytes.NewReader(body))
	if err != nil {
		return 0, errors.New("notify.url is not a valid URL")
	}
	request.Header = headers
	request.Close = true // a kept connection would outlast a change of the receiver's address
	response, err := r.client.Do(request)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return 0, fmt.Errorf("post to %s: %w", request.URL.Host, failed.Err)
	}
	if err != nil {
		return 0, err
	}
	_ = response.Body.Close()
	if response.StatusCode/100 != 2 {
		return parseRetryAfter(response.Header.Get("Retry-After")), fmt.Errorf("%s responded with %s", request.URL.Host, response.Status)
	}
	return 0, nil
}

// parseRetryAfter parses a number of seconds or an HTTP date. It returns 0 for anything else.
func parseRetryAfter(value string) time.Duration {
	if seconds, err := strconv.ParseUint(value, 10, 64); err == nil {
		return time.Duration(min(seconds, uint64(maxRetryAfter/time.Second))) * time.Second
	}
	if at, err := http.ParseTime(value); err == nil {
		return min(max(0, time.Until(at)), maxRetryAfter)
	}
	return 0
}
