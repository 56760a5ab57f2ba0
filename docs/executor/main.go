// Executor is an example executor for the operation "ship".
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/effectd/effectd/events/client"
)

func main() {
	if err := serve(os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "executor:", err)
		os.Exit(1)
	}
}

// serve executes jobs until the process receives SIGINT or SIGTERM.
func serve(url, keyFile string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	c, err := client.Open(ctx, client.Config{URL: url, KeyFile: keyFile})
	if err != nil {
		return err
	}
	defer c.Close()
	return c.Serve(ctx, "ship", ship)
}

// ship ships one order before ctx's deadline. The system that does the work should store job.Key,
// so that it can report the outcome later. An error leaves the effect unknown unless it proves an
// outcome; see client.ErrNothingDone.
func ship(ctx context.Context, job client.Job) (any, error) {
	var payload struct{ Order string }
	if err := job.Payload(&payload); err != nil {
		return nil, err // nothing was done
	}
	return map[string]any{"parcel": "p-" + job.Request.EffectID}, nil
}
