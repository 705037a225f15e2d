
-- Queries
