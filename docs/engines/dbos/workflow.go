package main

import (
	"context"
	"log"

	"github.com/dbos-inc/dbos-transact-golang/dbos"

	"github.com/effectd/effectd/docs/engines/payment"
)

var payer payment.Payer

// startPayment names the workflow after the invoice, so that its ID survives a new database.
func startPayment(ctx dbos.Context, invoice payment.Invoice) error {
	_, err := dbos.RunWorkflow(ctx, payInvoice, invoice, dbos.WithWorkflowID("pay-"+invoice.Number))
	return err
}

func payInvoice(ctx dbos.Context, invoice payment.Invoice) (payment.Result, error) {
	run, err := dbos.GetWorkflowID(ctx)
	if err != nil {
		return payment.Result{}, err
	}
	for {
		result, err := dbos.RunAsStep(ctx, func(ctx context.Context) (payment.Result, error) {
			return payer.Pay(ctx, run, invoice), nil
		}, dbos.WithStepName("charge"))
		if err != nil {
			return result, err
		}
		log.Printf("%s: %s: %s", invoice.Number, result.Verdict, result.Detail)
		if result.Verdict != payment.Later {
			return result, nil
		}
		if _, err := dbos.Sleep(ctx, result.Delay); err != nil {
			return result, err
		}
	}
}
