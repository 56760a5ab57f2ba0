package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/events/client"
)

// onceWorkerCommand makes the test binary a worker of [TestOnceSurvivesKills].
const onceWorkerCommand = "once-worker"

// An actionRecord is the path of a file in which the workers note what they do, without effectd. Each
// line has an event, a key and a value.
type actionRecord string

func (r actionRecord) add(event, key, value string) {
	file, err := os.OpenFile(string(r), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err == nil {
		defer file.Close()
		// The length divides a page, so that a kill cannot tear the line.
		_, err = fmt.Fprintf(file, "%-15s %-15s %-31s\n", event, key, value)
	}
	if err != nil {
		panic(err)
	}
}

// judge checks the order of the events, and returns the value of each key that was done.
func (r actionRecord) judge(t *testing.T) map[string]string {
	t.Helper()
	done, hasStarted := map[string]string{}, map[string]bool{}
	for line := range strings.Lines(readFile(t, string(r))) {
		fields := strings.Fields(line)
		switch key, value := fields[1], fields[2]; fields[0] {
		case "started":
			if hasStarted[key] {
				t.Errorf("key %s ran again, want that only after a run that did nothing", key)
			}
			hasStarted[key] = true
		case "nothing":
			hasStarted[key] = false
		case "done":
			done[key] = value
		case "returned":
			if value != done[key] {
				t.Errorf("key %s returned %q, want %q", key, value, done[key])
			}
		default:
			t.Errorf("a worker recorded %q, want no unexpected error", line)
		}
	}
	return done
}

// runOnceWorker calls Once for each key in turn until it is killed. Its arguments are the record, and a
// list of the first key, the number of keys and a seed.
func runOnceWorker(record actionRecord, numbers string) {
	var first, keys, seed uint64
	if _, err := fmt.Sscan(numbers, &first, &keys, &seed); err != nil {
		panic(err)
	}
	random, parent := rand.New(rand.NewPCG(seed, 0)), os.Getppid()
	for n := first; os.Getppid() == parent; n++ {
		key := strconv.FormatUint(n%keys, 10)
		value, err := client.Once(context.Background(), "job", key, nil, func(context.Context) (string, error) {
			return record.act(key, random)
		}, client.WithWait(0))
		switch {
		case err == nil:
			record.add("returned", key, value)
		case errors.Is(err, client.ErrAlreadyDone), errors.Is(err, client.ErrMismatch), errors.Is(err, client.ErrInvalid):
			fmt.Fprintln(os.Stderr, err)
			record.add("error", key, "-")
		}
	}
	os.Exit(1)
}

// act is the protected function. It fails or dies at random, before or after the action.
func (r actionRecord) act(key string, random *rand.Rand) (string, error) {
	value := strconv.FormatUint(random.Uint64(), 36)
	r.add("started", key, value)
	fate := random.IntN(40)
	switch fate {
	case 0, 1, 2:
		r.add("nothing", key, value)
		return "", client.ErrNothingDone
	case 3:
		r.add("nothing", key, value)
		return "", client.ErrDeclined
	case 4, 5:
		return "", os.ErrDeadlineExceeded
	}
	r.add("done", key, value)
	switch fate {
	case 6:
		return "", syscall.Kill(os.Getpid(), syscall.SIGKILL)
	case 7, 8, 9:
		return "", os.ErrDeadlineExceeded
	}
	return value, nil
}
