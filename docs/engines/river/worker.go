package main

import (
	"context"
	"fmt"
	"log"

	"github.com/riverqueue/river"

	"github.com/effectd/effectd/docs/engines/payment"
)

type payArgs struct{ payment.Invoice }

func (payArgs) Kind() string { return "pay" }

type payWorker struct {
	river.WorkerDefaults[payArgs]
	payer payment.Payer
}

func (w *payWorker) Work(ctx context.Context, job *river.Job[payArgs]) error {
	// A new or restored database reuses job IDs, so the creation time is part of the run.
	run := fmt.Sprintf("river-%d-%d", job.ID, job.CreatedAt.UnixMicro())
	result := w.payer.Pay(ctx, run, job.Args.Invoice)
	log.Printf("%s: %s: %s", job.Args.Number, result.Verdict, result.Detail)
	switch result.Verdict {
	case payment.Paid, payment.Accepted:
		return nil
	case payment.Later:
		return river.JobSnooze(result.Delay) // does not use up the job's attempts
	default:
		return river.JobCancel(fmt.Errorf("%s: %s", result.Verdict, result.Detail))
	}
}
