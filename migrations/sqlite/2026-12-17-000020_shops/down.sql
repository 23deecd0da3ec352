-- Disconnects all shops. Their unprocessed events are lost.

DROP TABLE deliveries;
DROP TABLE shops;
