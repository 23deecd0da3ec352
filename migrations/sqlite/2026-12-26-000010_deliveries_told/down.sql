DROP INDEX deliveries_told;
