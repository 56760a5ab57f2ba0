package bench

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/dbos-inc/dbos-transact-golang/dbos"
)

func dbosWorkflow(ctx dbos.Context, _ request) (string, error) {
	return dbos.RunAsStep(ctx, func(context.Context) (string, error) { return result, nil })
}

// BenchmarkDBOS starts workflows directly. A queue would add its polling interval to each.
func BenchmarkDBOS(b *testing.B) {
	if *database == "" {
		b.Skip("needs -database")
	}
	engine, err := dbos.NewContext(context.Background(), dbos.Config{AppName: "bench", ApplicationVersion: "1", DatabaseURL: *database, Logger: slog.New(slog.DiscardHandler)})
	check(err)
	dbos.RegisterWorkflow(engine, dbosWorkflow)
	check(dbos.Launch(engine))
	defer dbos.Shutdown(engine, 2*time.Second)
	measure(b, func(r request) error {
		handle, err := dbos.RunWorkflow(engine, dbosWorkflow, r, dbos.WithWorkflowID(r.Key))
		if err != nil {
			return err
		}
		_, err = handle.GetResult()
		return err
	})
}
