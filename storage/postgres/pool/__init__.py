"""Opens, pools and watches the connections to PostgreSQL."""
