package worldsim

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// This file models a cache between the node and the service. The operation's owner does not know of it.

var (
	cacheBypassed = expect("a cache passed on a query for which it had an answer")
	answerCached  = expect("a cache answered a query")
)

type cacheKind int

const (
	noCache cacheKind = iota
	// An obedientCache follows a request's `no-cache`. Like nginx, it does not mark its answers.
	obedientCache
	// A stubbornCache ignores the request's headers, like most content delivery networks, and sets `Age`.
	stubbornCache
)

const cacheLifetime = 45 * time.Second

type cachedResponse struct {
	response
	storedAt time.Time
}

// lookUpThroughCache is [world.lookUp] as the node sees it.
func (w *world) lookUpThroughCache(key events.IdempotencyKey, call operation.Call) response {
	kind := w.traits.service.cache
	if kind == noCache {
		return w.lookUp(key)
	}
	forbidsCache := slices.ContainsFunc(call.Header, func(h [2]string) bool {
		return strings.EqualFold(h[0], "Cache-Control") && strings.Contains(h[1], "no-cache")
	})
	stored, isStored := w.service.cached[key]
	age := w.now().Sub(stored.storedAt)
	switch {
	case !isStored || age >= cacheLifetime:
	case kind == obedientCache && forbidsCache:
		w.count(cacheBypassed)
	default:
		w.count(answerCached)
		w.tell("a cache repeats an answer from %v ago", age)
		if kind == stubbornCache {
			stored.Headers = maps.Clone(stored.Headers)
			stored.Headers["age"] = fmt.Sprint(int(age/time.Second) + 1)
		}
		return stored.response
	}
	r := w.lookUp(key)
	if r.Status < http.StatusInternalServerError {
		w.service.cached[key] = cachedResponse{r, w.now()}
	}
	return r
}
