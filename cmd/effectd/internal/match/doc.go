// Package match compares an operation's effects with the statement of its service.
//
// Invariants:
//
//	T1  An unknown effect is resolvable only if exactly one payment on the statement has its key and
//	    its amount, and no other effect that was or may have been performed has that key.
//	T2  A missing row proves nothing, so no class means that an effect did not happen.
//	T3  Every selected row belongs to exactly one finding, and the order of the rows does not change a class,
//	    except that a fee is named, and a payment after a failure agrees, only if the rows are in a possible order.
//	T4  A period never hides an effect from a row. It only limits which effects are expected.
//	T5  A step or business key can recur, so its row resolves nothing if a date, another operation or a
//	    restore suggests that it is another payment.
//	T6  No incoming, pending or reversed row resolves an effect. Such a row is recognized by its sign, by a
//	    known word, or by being unlike the rows that agree. Where too few agree, a person sees the whole row.
//	T7  A line that is left out, by --where or as a footer, is still searched for keys, so that it neither
//	    hides the return of an unknown effect nor passes for a missing row.
//	    Nor does a row with the effect's amount and a part of its key.
//	T8  A charged effect's row that seems pending or incoming does not agree.
//	T9  Two payments with one cost, whose steps or keys differ only in their spelling, may agree, but then a
//	    warning names them. Only a person can tell whether they are one invoice.
//	T10 A failed row accounts for one attempt, and only if it does not seem to be the failure of the latest.
//	T11 A row that is older than every effect with its key is the payment of none, but may have paid the same thing.
//	T12 An undone effect is not paid, whatever its charge. That charge is a fee, which the statement must show.
//
// By business key, T1 also counts an effect with the same amount whose key is missing or does not
// fit the current template.
package match
