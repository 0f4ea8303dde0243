package shop;

// PAGE settings
