"""An application with a refund and an email. The lines that name effectd are all that it needs."""

import effectd


@effectd.once("refund", key="{order_id}")
def refund(order_id: str, cents: int) -> str:
    print("refunded", cents)
    return f"re_{order_id}"


@effectd.once("email", key="{refund_id}")
def send_email(to: str, refund_id: str) -> None:
    print("emailed", to)


if __name__ == "__main__":
    send_email("anna@example.org", refund("7", 1400))
