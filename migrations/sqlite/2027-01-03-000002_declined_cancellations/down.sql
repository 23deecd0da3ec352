-- Version 0.2 does not read cancelled_by of a confirmed order.

SELECT 1;
